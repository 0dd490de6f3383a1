// Builds a branch in parallel, and cancels a build when a newer revision arrives.
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { App, currentTask } from "pinfold";

export const app = new App("/forge");
const LOGS = process.env.LOG_DIR ?? ".";
const SOURCES = ["lexer.c", "main.c", "parser.c"];

export const compileFile = app.task("compile_file", async (revision, path) => {
  await recordLog([`compiling ${path} at ${revision}`, "no warnings"]);
  return `${revision}/${path}.o`;
});
const link = app.task("link", (objects) => objects.join(" "));

// [readme build
async function buildBranch(_branch, revision) {
  const parts = await compileFile.submitMany(SOURCES.map((path) => [revision, path]));
  return (await link.submit(parts.map((part) => part.output))).output;
}
const options = { submitOnce: true, key: (branch) => branch, keyUntil: "finished" };
const build = app.task("build", buildBranch, options);

export async function startBuild(branch, revision) {
  for (;;) {
    const job = await build.submit(branch, revision);
    if (!job.existed) return job;
    await job.cancel("superseded", { workflow: true }); // an older build has the key
  }
}

export async function showProgress(job) {
  for await (const counts of job.watchWorkflow()) {
    const total = Object.values(counts).reduce((sum, count) => sum + count);
    const bar = "#".repeat((20 * counts.done) / total).padEnd(20);
    console.log(`[${bar}] ${counts.done} of ${total}`);
  }
}
// readme]

// [readme log
async function recordLog(lines) {
  const task = currentTask();
  let lastLines = [];
  for await (const line of lines) {
    await appendFile(join(LOGS, `${task.id}-${task.attempt}.log`), `${line}\n`);
    lastLines = [...lastLines.slice(-9), line.slice(0, 100)];
    task.report(lastLines);
  }
}
// readme]
