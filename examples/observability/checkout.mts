// Handles one request, which submits the Python task, and waits until the receipt has been sent.
import { app } from "./receipts.mjs";
import { requestId } from "./request-logs.mjs";
import { provider } from "./traces.mjs";

const charge = app.remote<(order: number) => string>("charge", { initialBackoffMs: 0 });

await provider.getTracer("shop").startActiveSpan("POST /checkout", async (span) => {
  const job = await requestId.run("r-17", () => charge.submit(42));
  await app.job(await job.result()).result();
  span.end();
});
await provider.shutdown();
