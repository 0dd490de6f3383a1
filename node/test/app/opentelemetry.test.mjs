// Tests of the spans of the OpenTelemetry integration. examples/observability has the full path.
import assert from "node:assert/strict";
import { test } from "node:test";
import { context, propagation, SpanStatusCode, trace } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { instrument } from "../../dist/app/opentelemetry.js";
import { App, currentTask, GiveBackError } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";

const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
provider.register();

let count = 0;

function tracedApp(t) {
  const app = new App(`/traced-${process.pid}-${count++}`, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  exporter.reset();
  // The second call must not double the spans.
  instrument(app);
  instrument(app);
  return app;
}

test("concurrent handlers keep their own spans", async (t) => {
  const [app, waiting] = [tracedApp(t), []];
  const meet = app.task("meet", async () => {
    await new Promise((resolve) => {
      if (waiting.push(resolve) === 3) for (const wake of waiting) wake();
    });
    return trace.getActiveSpan().spanContext().traceId;
  });
  const jobs = await meet.submitMany([[], [], []]);
  const expected = exporter.getFinishedSpans().map((span) => span.spanContext().traceId);
  await app.worker();
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), expected);
  assert.deepEqual([new Set(expected).size, exporter.getFinishedSpans().length], [3, 6]);
});

test("giving a job back is not an error", async (t) => {
  const [app, errors] = [tracedApp(t), [new GiveBackError()]];
  const hesitate = app.task("hesitate", () => {
    if (errors.length > 0) throw errors.pop();
  });
  await app.worker();
  await (await hesitate.submit()).result();
  const codes = exporter.getFinishedSpans().map(({ status }) => status.code);
  assert.deepEqual(codes, Array(3).fill(SpanStatusCode.UNSET));
});

test("a failed span names the class of an error that sets no name", async (t) => {
  class CardDeclined extends Error {}
  const app = tracedApp(t);
  const charge = app.task("charge", () => Promise.reject(new CardDeclined()), { maxAttempts: 1 });
  await app.worker();
  await assert.rejects((await charge.submit()).result());
  assert.equal(exporter.getFinishedSpans().at(-1).attributes["error.type"], "CardDeclined");
});

test("baggage is carried unless it is too large", async (t) => {
  const app = tracedApp(t);
  const read = app.task("read", () => [
    propagation.getBaggage(context.active())?.getEntry("tenant").value ?? null,
    "traceparent" in currentTask().metadata,
  ]);
  const run = async (value) => {
    const baggage = propagation.createBaggage({ tenant: { value } });
    const job = await context.with(propagation.setBaggage(context.active(), baggage), read.submit);
    return job.result();
  };
  await app.worker();
  assert.deepEqual(await run("acme"), ["acme", true]);
  assert.deepEqual(await run("x".repeat(4050)), [null, true]);
});

test("a failed submit is an error in the trace", async (t) => {
  const limited = tracedApp(t).remote("limited", { maxWaiting: 1 });
  await limited.submit();
  await assert.rejects(limited.submit(), { codeName: "QUEUE_FULL" });
  const codes = exporter.getFinishedSpans().map(({ status }) => status.code);
  assert.deepEqual(codes, [SpanStatusCode.UNSET, SpanStatusCode.ERROR]);
});

test("a trace context in the caller's metadata is kept", async (t) => {
  const traceId = "1".repeat(32);
  const metadata = { traceparent: `00-${traceId}-${"2".repeat(16)}-01` };
  const job = await tracedApp(t).remote("relayed", { metadata }).submit();
  assert.deepEqual((await job.info()).metadata, metadata);
  assert.equal(exporter.getFinishedSpans()[0].links[0].context.traceId, traceId);
});

test("spans are flushed while an aborted handler is still running", async (t) => {
  const app = tracedApp(t);
  const flushed = new Promise((resolve) =>
    t.mock.method(provider, "forceFlush", async () => resolve([...exporter.getFinishedSpans()])),
  );
  await app
    .task("deaf", () => flushed.then(() => {}), { maxAttempts: 1, timeLimitMs: 50 })
    .submit();
  await app.worker();
  const { name, status } = (await flushed).at(-1);
  assert.deepEqual([name, status.code], ["process deaf", SpanStatusCode.ERROR]);
});
