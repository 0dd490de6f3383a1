// A registry on loopback, without an uplink, and projects that install from it.
//
// `cargo x packages npm-registry` runs the tests in this directory. It sets PINFOLD_TARBALL to the
// tarball for this machine, and PINFOLD_NPM_TOOLS to a `node_modules` with Verdaccio and the other
// package managers.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const { PINFOLD_TARBALL, PINFOLD_NPM_TOOLS: tools } = process.env;
assert.ok(PINFOLD_TARBALL && tools, "run these tests with cargo x packages npm-registry");

export const tarball = PINFOLD_TARBALL;
export const packageDir = fileURLToPath(new URL("../..", import.meta.url));
export const { version } = JSON.parse(readFileSync(join(packageDir, "package.json"), "utf8"));

/** Returns the directories of the packages in a scope, such as `@types`. */
export function packagesIn(scopeDir) {
  return readdirSync(scopeDir).map((name) => join(scopeDir, name));
}

// These are the native programs. The `pnpm` and `bun` packages need install scripts to find them.
export const pnpm = join(packagesIn(join(tools, "@pnpm"))[0], "pnpm");
export const bun = join(packagesIn(join(tools, "@oven"))[0], "bin/bun");
export const yarn = join(tools, "@yarnpkg/cli-dist/bin/yarn.js");

const scratch = mkdtempSync(join(tmpdir(), "pinfold-registry-"));

/** Creates a directory that is deleted after the last test. */
export function temporaryDir() {
  return mkdtempSync(join(scratch, "dir-"));
}

export const server = await createRequire(tools)("verdaccio").runServer({
  self_path: scratch,
  storage: join(scratch, "storage"),
  auth: { htpasswd: { file: join(scratch, "htpasswd") } },
  packages: { "**": { access: "$all", publish: "$all" } },
  uplinks: {},
  web: { enable: false },
  max_body_size: "500mb",
  log: { type: "stdout", level: "fatal" },
});
await once(server.listen(0, "127.0.0.1"), "listening");
after(() => {
  server.close().closeAllConnections();
  rmSync(scratch, { recursive: true });
});

const address = `127.0.0.1:${server.address().port}`;
export const registry = `http://${address}/`;

/** The paths that the registry was asked for since the last call of {@link project}. */
export const requests = [];
server.prependListener("request", ({ url }) => requests.push(decodeURIComponent(url)));

/**
 * Creates an empty project with a home directory of its own, so that it has empty caches and none
 * of the user's settings. Returns its directory and a function that runs a program there.
 */
export function project(variables = {}) {
  const [dir, home] = [temporaryDir(), temporaryDir()];
  writeFileSync(join(dir, "package.json"), '{"name":"shop","private":true}\n');
  // npm refuses to publish without a token, although this registry needs none.
  const settings = [`registry=${registry}`, `//${address}/:_authToken=none`, "audit=false"];
  writeFileSync(join(home, ".npmrc"), [...settings, "update-notifier=false\n"].join("\n"));
  const env = { PATH: process.env.PATH, HOME: home, ...variables };
  const run = async (program, ...args) =>
    (await promisify(execFile)(program, args, { cwd: dir, env })).stdout;
  requests.length = 0;
  return { dir, run };
}

/** The variables with which Yarn installs from this registry into a {@link project}. */
export const YARN_SETTINGS = {
  YARN_ENABLE_TELEMETRY: "0",
  YARN_NPM_MINIMAL_AGE_GATE: "0",
  YARN_NPM_REGISTRY_SERVER: registry,
  YARN_UNSAFE_HTTP_WHITELIST: "127.0.0.1",
};

/** Publishes third-party packages from the directories in which they are installed. */
export async function publishInstalled(dirs) {
  const { run } = project();
  for (const dir of dirs) {
    await run("npm", "publish", dir, "--ignore-scripts", `--registry=${registry}`);
  }
}

await publishInstalled(
  ["@types/node", "undici-types"].map((name) => join(packageDir, "node_modules", name)),
);

/** A program that needs the native module, and prints `ok`. */
export const SMOKE_TEST = `
const { Server, Client } = require("pinfold");
Server.start().then(async (server) => {
  const client = await Client.connect(server.address);
  await client.close();
  await server.stop();
  console.log("ok");
});
`;

/** Asserts that a project can load the native module and run the program. */
export async function assertUsable({ run }) {
  assert.equal(await run("node", "-e", SMOKE_TEST), "ok\n");
  assert.equal(await run("npx", "--no", "--", "pinfold", "--version"), `pinfold ${version}\n`);
}

/** Like {@link assertUsable}, for a project that Yarn has installed. */
export async function assertUsableInYarn({ run }) {
  assert.equal(await run("node", yarn, "node", "-e", SMOKE_TEST), "ok\n");
  assert.equal(await run("node", yarn, "pinfold", "--version"), `pinfold ${version}\n`);
}
