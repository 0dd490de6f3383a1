// Sends the spans of an App to the collector that OTEL_EXPORTER_OTLP_ENDPOINT names.
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { BatchSpanProcessor, NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import type { App } from "pinfold";
import { instrument } from "pinfold/opentelemetry";

export const provider = new NodeTracerProvider({
  spanProcessors: [new BatchSpanProcessor(new OTLPTraceExporter())],
});

export function addTraces(app: App): void {
  provider.register();
  instrument(app);
}
