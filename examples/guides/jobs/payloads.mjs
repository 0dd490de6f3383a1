// Keeps large arguments and results in a shared directory, and only their names in the jobs.
import { randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { readdir, rm, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { App, currentTask } from "pinfold";

const DIRECTORY = process.env.PAYLOAD_DIR;
const DAY_MS = 86_400_000;

export class Payload {
  constructor(read) {
    this.read = read;
  }
}

export const app = new App("/scans", {
  keepFailedMs: 14 * DAY_MS,
  serializer: {
    Payload: {
      matches: (value) => value instanceof Payload,
      encode(payload) {
        const name = randomUUID();
        writeFileSync(join(DIRECTORY, name), payload.read(), { flush: true });
        return name;
      },
      // basename keeps a job from naming a file in another directory.
      decode: (name) => new Payload(() => readFileSync(join(DIRECTORY, basename(name)))),
    },
  },
});

export const shout = app.task("shout", (text) => {
  const loud = Buffer.from(text.read().toString().toUpperCase());
  return new Payload(() => loud);
});

async function earliestSubmitMs() {
  let earliest = currentTask().submittedAtMs;
  let page = await app.jobs({ limit: 1000 });
  while (page.length > 0) {
    earliest = Math.min(earliest, ...page.map((job) => job.submittedAt ?? earliest));
    page = await app.jobs({ after: page.at(-1).id, limit: 1000 });
  }
  return earliest;
}

export const sweep = app.task(
  "sweep",
  async () => {
    const cutoffMs = (await earliestSubmitMs()) - DAY_MS;
    for (const name of await readdir(DIRECTORY)) {
      const file = join(DIRECTORY, name);
      if ((await stat(file)).mtimeMs < cutoffMs) await rm(file);
    }
  },
  { schedule: { cron: "0 3 * * *", skipOverlap: true } },
);
