// Measures workflows of WINDOW jobs with an App whose worker is in this process. The variable
// WORKFLOW selects the shape: `fan-in`, `chain` or `independent`.

import { createRequire } from "node:module";
import { address, count, goesOn, payload, window } from "./recorder.mjs";

const { App, Client, TaskQueue } = createRequire(import.meta.url)("pinfold");
const app = new App("/workflow-bench", { hosts: address });
const upper = app.task("upper", async (text) => text.toUpperCase());
const combine = app.task("combine", async (parts) => (parts.length === window ? parts.at(-1) : ""));
const client = await Client.connect(address);
const text = payload.toString();
const submitParts = () => upper.submitMany(Array.from({ length: window }, () => [text]));

const shapes = {
  async "fan-in"() {
    const parts = await submitParts();
    return (await combine.submit(parts.map((part) => part.output))).result();
  },
  async chain() {
    let job = await upper.submit(text);
    for (let step = 1; step < window; step++) job = await upper.submit(job.output);
    return job.result();
  },
  async independent() {
    // Reading every result would slow down this baseline.
    const last = await (await submitParts()).at(-1).result();
    await new TaskQueue(client, app.root).drain();
    return last;
  },
};

await app.worker({ concurrency: 100 });
while (goesOn()) {
  const result = await shapes[process.env.WORKFLOW]();
  for (let job = 0; job < window; job++) count(result);
}
await Promise.all([app.close(), client.close()]);
