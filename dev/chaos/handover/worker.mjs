// The Node App of the hand-over table. Its handlers block the event loop, and take notes.
import { appendFileSync, existsSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { App } from "pinfold";

export const app = new App("/handover", { sessionTimeoutMs: 6_000 });

function note(event, number = 0) {
  appendFileSync("notes", `${event} ${number} ${process.env.WORKER}\n`);
}

function sleep(seconds) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, seconds * 1000);
}

/** Blocks for `seconds`, and then for as long as the test holds the loop. */
function block(seconds) {
  sleep(seconds);
  if (seconds && existsSync("hold")) {
    note("held");
    while (existsSync("hold")) sleep(0.01);
  }
}

app.task("job", async (number, seconds) => {
  note("job", number);
  block(seconds);
});

app.task("export", async (stepSeconds) => {
  note("export");
  while (!existsSync("enough")) {
    block(stepSeconds);
    note("step");
    await setImmediate();
  }
});

if (process.argv[2] === "work") await app.work({ concurrency: 50 });
