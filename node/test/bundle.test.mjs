// Tests that the native module loads from each kind of bundle that the README describes.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { extended } from "./extended.mjs";

const PROGRAM = `
const { Server, Client } = require("pinfold");
Server.start().then(async (server) => {
  const client = await Client.connect(server.address);
  await client.close();
  await server.stop();
  console.log("ok");
});
`;

test("a bundle works with the native module copied or the package external", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "pinfold-bundle-"));
  t.after(() => rmSync(dir, { recursive: true }));
  mkdirSync(join(dir, "node_modules"));
  const packageDir = fileURLToPath(new URL("..", import.meta.url));
  symlinkSync(packageDir, join(dir, "node_modules/pinfold"));
  writeFileSync(join(dir, "app.cjs"), PROGRAM);
  const options = { bundle: true, platform: "node", absWorkingDir: dir };
  const entryPoints = ["app.cjs"];
  await build({ ...options, entryPoints, outdir: "copied", loader: { ".node": "copy" } });
  await build({ ...options, entryPoints, outdir: "external", external: ["pinfold"] });
  for (const variant of ["external", "copied"]) {
    const printed = execFileSync(process.execPath, [join(dir, variant, "app.js")], {
      encoding: "utf8",
    });
    assert.equal(printed, "ok\n", variant);
    // Remove the installed package. The copy of the bundle must be able to run without it.
    rmSync(join(dir, "node_modules"), { recursive: true, force: true });
  }
});

extended("an ES module bundle works with the banner from the README", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "pinfold-bundle-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const packageDir = fileURLToPath(new URL("..", import.meta.url));
  const readme = readFileSync(join(packageDir, "README.md"), "utf8");
  const contents = PROGRAM.replace(/const (.*) = require.*/, 'import $1 from "./index.mjs";');
  await build({
    stdin: { contents, resolveDir: packageDir },
    bundle: true,
    platform: "node",
    format: "esm",
    banner: { js: readme.match(/--banner:js='(.*)'/)[1] },
    loader: { ".node": "copy" },
    outfile: join(dir, "app.mjs"),
  });
  const printed = execFileSync(process.execPath, [join(dir, "app.mjs")], { encoding: "utf8" });
  assert.equal(printed, "ok\n");
});
