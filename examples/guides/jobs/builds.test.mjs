// Tests builds.mjs with a real server and worker.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, mock, test } from "node:test";
import { withApp } from "pinfold/testing";

const directory = mkdtempSync(join(tmpdir(), "builds-"));
process.env.LOG_DIR = directory;
const { app, compileFile, showProgress, startBuild } = await import("./builds.mjs");

after(() => rmSync(directory, { recursive: true }));

test(
  "a newer build cancels the older one",
  withApp(app, async () => {
    await compileFile.pause();
    const older = await startBuild("main", "r1");
    for await (const counts of older.watchWorkflow()) if (counts.blocked) break;

    const newer = await startBuild("main", "r2");
    await compileFile.resume();
    const log = mock.method(console, "log", () => {});
    await showProgress(newer);
    log.mock.restore();
    assert.deepEqual(log.mock.calls.at(-1).arguments, [`[${"#".repeat(20)}] 5 of 5`]);
    assert.equal(await newer.result(), "r2/lexer.c.o r2/main.c.o r2/parser.c.o");
    assert.equal((await older.workflow()).cancelled, 5);

    const [part] = await app.jobs({ task: compileFile, workflow: newer });
    const text = readFileSync(join(directory, `${part.id}-1.log`), "utf8");
    assert.equal(text, "compiling lexer.c at r2\nno warnings\n");
    assert.equal(readdirSync(directory).length, 3);
  }),
);
