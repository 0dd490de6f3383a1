"""Sends the spans of an application to the collector that OTEL_EXPORTER_OTLP_ENDPOINT names."""

from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

import pinfold
import pinfold.opentelemetry


def add_traces(app: pinfold.App) -> None:
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    pinfold.opentelemetry.instrument(app)
