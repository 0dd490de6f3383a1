// Measures chains of WINDOW jobs with an App whose worker is in this process.

import { createRequire } from "node:module";
import { address, count, goesOn, payload, window } from "./recorder.mjs";

const { App } = createRequire(import.meta.url)("pinfold");
const app = new App("/workflow-bench", { hosts: address });
const upper = app.task("upper", async (text) => text.toUpperCase());

async function runChain() {
  let job = await upper.submit(payload.toString());
  for (let step = 1; step < window; step++) job = await upper.submit(job.output);
  return job.result();
}

await app.worker({ concurrency: 100 });
while (goesOn()) {
  const result = await runChain();
  for (let job = 0; job < window; job++) count(result);
}
await app.close();
