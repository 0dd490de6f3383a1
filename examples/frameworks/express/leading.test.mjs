import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Server } from "pinfold";

test("the web server leads, and exits after SIGTERM", { timeout: 120_000 }, async (t) => {
  const server = await Server.start();
  t.after(() => server.stop());
  const program = fileURLToPath(new URL("leading.mjs", import.meta.url));
  const env = { ...process.env, PINFOLD_HOSTS: server.address, PORT: "0" };
  const web = spawn(process.execPath, [program], { env, stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => web.kill("SIGKILL"));
  let port;
  for await (const line of createInterface(web.stdout)) {
    port ??= /port (\d+)/.exec(line)?.[1];
    if (port && line.startsWith("working")) break;
  }
  assert.equal(await (await fetch(`http://127.0.0.1:${port}/leader`)).json(), true);
  web.kill("SIGTERM");
  assert.deepEqual(await once(web, "exit"), [0, null]);
});
