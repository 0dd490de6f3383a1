// Tests the module in Nest's testing container, and as a web server beside `pinfold work`.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { NestFactory } from "@nestjs/core";
import { Test } from "@nestjs/testing";
import { withEager } from "pinfold/testing";
import { Jobs } from "./jobs.mjs";
import { Mailer } from "./mailer.mjs";
import { Receipts, ShopModule } from "./shop.mjs";

const nest = await Test.createTestingModule({ imports: [ShopModule] })
  .overrideProvider(Mailer)
  .useValue({ send: async () => "faked" })
  .compile();

test(
  "the task uses the injected mailer",
  withEager(nest.get(Jobs), async () => {
    const job = await nest.get(Receipts).send.submit("7");
    assert.equal(await job.result(), "faked");
  }),
);

test("pinfold work runs the job of a request, and shuts Nest down", async (t) => {
  const web = await NestFactory.create(ShopModule, { logger: false });
  t.after(() => web.close());
  await web.listen(0, "127.0.0.1");
  const args = ["work", "worker.mjs", "--processes", "1"];
  const worker = spawn("pinfold", args, { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => worker.kill());
  const [output, exit] = [text(worker.stdout), once(worker, "exit")];

  const response = await fetch(`${await web.getUrl()}/orders/7`, { method: "POST" });
  const { job } = (await response.json()) as { job: string };
  const result = await web.get(Receipts).send.job(job).result({ timeoutMs: 60_000 });
  assert.equal(result, "sent: receipt for 7");

  worker.kill();
  assert.deepEqual(await exit, [0, null]);
  assert.match(await output, /the mailer has disconnected/);
});
