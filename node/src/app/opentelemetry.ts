/// <reference types="node" preserve="true" />

/** Traces the jobs of an App with OpenTelemetry. Needs the package `@opentelemetry/api`. */

import {
  type Attributes,
  context,
  propagation,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  type TracerProvider,
  trace,
} from "@opentelemetry/api";
import * as argument from "../argument";
import { clearTimeout, setTimeout } from "../host/timers";
import { errorType, GiveBackError } from "../recipes/tasks/failure";
import type { App } from "./app";
import { describeThrown } from "./attempt";
import { privateSignal } from "./current";

/** Options for `instrument`. */
export interface InstrumentOptions {
  /** The provider of the tracer. Default: the global one. */
  readonly tracerProvider?: TracerProvider | undefined;
}

/** The methods that the global proxy and the provider of an SDK add. */
interface Flushable extends TracerProvider {
  getDelegate?(): Flushable;
  forceFlush?(): Promise<void>;
}

const MAX_METADATA_BYTES = 4096;

/** How long the span of an aborted attempt waits for the handler's own spans, in milliseconds. */
const ABORT_GRACE_MS = 250;

const instrumented = new WeakSet<App>();

/**
 * Records a span for each submission and each attempt, in the trace of the submitter.
 *
 * Call it before adding other middleware, so that those run inside the span. A second call for the
 * same App does nothing.
 */
export function instrument(app: App, options?: InstrumentOptions): void {
  const { tracerProvider } = argument.options("options", options, { tracerProvider: 1 });
  if (instrumented.has(app)) return;
  instrumented.add(app);
  // The SDK may be registered after this call, and by another copy of the API.
  const provider = (): Flushable => tracerProvider ?? trace.getTracerProvider();
  const tracer = (): Tracer => provider().getTracer("pinfold");
  const flush = async (): Promise<void> =>
    (provider().getDelegate?.() ?? provider()).forceFlush?.();
  const flushInBackground = (): void => {
    flush().catch((error: unknown) => console.error("pinfold: cannot flush the spans:", error));
  };
  const describe = (operation: string, task: string): Attributes => ({
    "messaging.system": "pinfold",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": task,
    "pinfold.queue": app.root,
  });

  app.onSubmit(function traceSubmission(name, metadata) {
    const attributes = describe("create", name);
    const own = trace.getSpanContext(propagation.extract(ROOT_CONTEXT, metadata));
    const links = own ? [{ context: own }] : [];
    const span = tracer().startSpan(`create ${name}`, {
      kind: SpanKind.PRODUCER,
      attributes,
      links,
    });
    if (!own) inject(span, metadata);
    return (...error: unknown[]) => {
      if (error.length > 0) recordFailure(span, error[0]);
      span.end();
    };
  });

  app.middleware(async function traceAttempt(task, next) {
    const [{ id, name, attempt, metadata }, signal] = [task, privateSignal(task)];
    const parent = propagation.extract(ROOT_CONTEXT, metadata);
    const creation = trace.getSpanContext(parent);
    const attributes = { "messaging.message.id": id, "pinfold.attempt": attempt };
    const spanOptions = {
      kind: SpanKind.CONSUMER,
      attributes: { ...describe("process", name), ...attributes },
      links: creation ? [{ context: creation }] : [],
    };
    const span = tracer().startSpan(`process ${name}`, spanOptions, parent);
    let timer: NodeJS.Timeout | undefined;
    let hasEnded = false;
    const end = (...error: unknown[]): void => {
      if (hasEnded) return;
      hasEnded = true;
      if (error.length > 0 && !(error[0] instanceof GiveBackError)) recordFailure(span, error[0]);
      span.end();
    };
    // The process is killed if the handler ignores its signal, and no clean-up runs then.
    const onAbort = (): void => {
      timer = setTimeout(() => {
        end(signal.reason);
        flushInBackground();
      }, ABORT_GRACE_MS);
    };
    signal.addEventListener("abort", onAbort);
    try {
      await context.with(trace.setSpan(parent, span), next);
      // The result of an aborted attempt may be discarded.
      end(...(signal.aborted ? [signal.reason] : []));
    } catch (error) {
      end(error);
      throw error;
    } finally {
      signal.removeEventListener("abort", onAbort);
      clearTimeout(timer);
      // The process may be about to be killed because of another job.
      if (signal.aborted) flushInBackground();
    }
  });

  app.lifespan(function flushSpans() {
    return flush;
  });
}

/** Adds the context of `span`, except for fields that are already set or do not fit. */
function inject(span: Span, metadata: Record<string, string | undefined>): void {
  const fields: Record<string, string> = {};
  propagation.inject(trace.setSpan(context.active(), span), fields);
  // The smallest fields go first, so that large baggage cannot displace the trace's ID.
  for (const [name, value] of Object.entries(fields).sort(([, a], [, b]) => a.length - b.length)) {
    const bytes = Buffer.byteLength(JSON.stringify({ ...metadata, [name]: value }));
    if (bytes <= MAX_METADATA_BYTES) metadata[name] ??= value;
  }
}

function recordFailure(span: Span, error: unknown): void {
  const message = describeThrown(error);
  span.setAttribute("error.type", error instanceof Error ? errorType(error) : "_OTHER");
  span.recordException(error instanceof Error ? error : message);
  span.setStatus({ code: SpanStatusCode.ERROR, message });
}
