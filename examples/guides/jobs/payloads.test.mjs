// Tests payloads.mjs with a real server and worker.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, test } from "node:test";
import { withApp } from "pinfold/testing";

const directory = mkdtempSync(join(tmpdir(), "payloads-"));
process.env.PAYLOAD_DIR = directory;
const { app, Payload, shout, sweep } = await import("./payloads.mjs");

const files = () => readdirSync(directory).map((name) => join(directory, name));
const clear = () => files().map((file) => rmSync(file));
const runSweep = async () => (await sweep.submit()).result();

afterEach(clear);
after(() => rmSync(directory, { recursive: true }));

test(
  "a large payload passes through a workflow",
  withApp(app, async () => {
    const first = await shout.submit(new Payload(() => Buffer.alloc(5_000_000, "x")));
    const loud = await (await shout.submit(first.output)).result();
    assert.ok(loud.read().equals(Buffer.alloc(5_000_000, "X")));
  }),
);

test(
  "an unreadable file is retried",
  withApp(app, async () => {
    await app.pause();
    const options = { maxAttempts: 2, initialBackoffMs: 10 };
    const job = await shout.options(options).submit(new Payload(() => ""));
    clear();
    await app.resume();
    await assert.rejects(job.result(), /ENOENT/);
    assert.equal((await job.info()).attempts, 2);
  }),
);

test(
  "the sweep keeps a file for as long as its job",
  withApp(app, async () => {
    const job = await shout.options({ delayMs: 3_600_000 }).submit(new Payload(() => ""));
    // The file is now more than a day old, but not a day older than its job.
    const written = new Date((await job.info()).submittedAt - 86_400_000 + 2);
    utimesSync(files()[0], written, written);
    await runSweep();
    await job.cancel();
    await runSweep();
    assert.equal(files().length, 1);
    for (const { id } of await app.jobs()) await app.job(id).forget();
    await runSweep();
    assert.deepEqual(files(), []);
  }),
);
