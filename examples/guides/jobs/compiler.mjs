// Compiles a C file in a job.
import { execFile } from "node:child_process";
import { rename, rm } from "node:fs/promises";
import { promisify } from "node:util";
import { App, currentTask, FatalError } from "pinfold";

export const app = new App("/builds");

// [readme
const run = promisify(execFile);

export const build = app.task(
  "build",
  async (source, target) => {
    const { id, token, signal } = currentTask();
    const partial = `${target}.${id}.${token}`;
    try {
      await run("cc", ["-c", source, "-o", partial], { signal, env: { PATH: process.env.PATH } });
      await rename(partial, target);
    } catch (error) {
      // This status means that the source has a mistake.
      if (error.code === 1) throw new FatalError(error.stderr.slice(-500));
      throw error;
    } finally {
      await rm(partial, { force: true });
    }
  },
  { timeLimitMs: 600_000 },
);
// readme]
