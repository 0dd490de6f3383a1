// Publishes the packages of all platforms, and tests which of them each package manager installs.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";
import { platformName } from "../../dist/host/platform.js";
import {
  assertUsable,
  assertUsableInYarn,
  bun,
  packageDir,
  pnpm,
  project,
  registry,
  requests,
  SMOKE_TEST,
  server,
  tarball,
  temporaryDir,
  version,
  YARN_SETTINGS,
  yarn,
} from "./registry.mjs";

const HOST = platformName();

const PLATFORMS = {
  "linux-x64-gnu": { os: "linux", cpu: "x64", libc: "glibc" },
  "linux-x64-musl": { os: "linux", cpu: "x64", libc: "musl" },
  "linux-arm64-gnu": { os: "linux", cpu: "arm64", libc: "glibc" },
  "linux-arm64-musl": { os: "linux", cpu: "arm64", libc: "musl" },
  "darwin-x64": { os: "darwin", cpu: "x64" },
  "darwin-arm64": { os: "darwin", cpu: "arm64" },
};

/** Returns a tarball with the manifest of another platform and with empty binaries. */
function standIn(platform, overrides = {}) {
  const dir = temporaryDir();
  mkdirSync(join(dir, "package/native"), { recursive: true });
  const fields = Object.entries(PLATFORMS[platform]).map(([name, value]) => [name, [value]]);
  const manifest = { name: "pinfold", version, ...Object.fromEntries(fields), ...overrides };
  writeFileSync(join(dir, "package/package.json"), JSON.stringify(manifest));
  const licences = ["LICENSE", "THIRD-PARTY-NOTICES"];
  for (const file of [...licences, "native/pinfold", `native/pinfold.${platform}.node`]) {
    writeFileSync(join(dir, "package", file), "");
  }
  execFileSync("tar", ["-czf", "stand-in.tgz", "package"], { cwd: dir });
  return join(dir, "stand-in.tgz");
}

function publish(...args) {
  return project().run("node", join(packageDir, "publish.mjs"), ...args);
}

/** Returns the platforms whose packages the latest project downloaded. */
function downloadedPlatforms() {
  const isDownloaded = (name) => requests.some((path) => path.startsWith(`/@pinfold/${name}/-/`));
  return Object.keys(PLATFORMS).filter(isDownloaded);
}

const foreign = Object.keys(PLATFORMS).filter((name) => name !== HOST);
await publish("--registry", registry, tarball, ...foreign.map((name) => standIn(name)));

test("publishing needs an explicit registry and consistent tarballs", async () => {
  const [first, second] = foreign;
  const cases = [
    [[tarball], /usage: /],
    [["--registry", registry, standIn(first), standIn(first)], /are both for/],
    [["--registry", registry, standIn(first), standIn(second, { version: "9.9.9" })], /versions/],
  ];
  for (const [args, stderr] of cases) {
    await assert.rejects(publish(...args), { code: 1, stderr });
    assert.deepEqual(requests, []);
  }
});

test("publishing continues after an interruption, but only with the same contents", async () => {
  const fields = {
    version: "0.0.1",
    repository: { type: "git", url: "git+https://example.com/a/b.git" },
  };
  const platforms = foreign.slice(0, 3);
  const options = ["--registry", registry, "--tag", "old"];
  const args = [...options, ...platforms.map((name) => standIn(name, fields))];
  const manifestOf = async (name) =>
    (await (await fetch(registry + name)).json()).versions["0.0.1"];

  // The registry stores the second package, but its reply is lost.
  const loseReply = (request, response) => {
    if (request.method !== "PUT" || !request.url.endsWith(platforms[1])) return;
    response.write = response.end = () => request.socket.destroy();
  };
  server.prependListener("request", loseReply);
  const { run } = project({ npm_config_fetch_retries: "0" });
  await assert.rejects(run("node", join(packageDir, "publish.mjs"), ...args), { code: 1 });
  server.off("request", loseReply);
  assert.equal(await manifestOf("pinfold"), undefined);

  for (const skipped of [2, 4]) {
    assert.equal((await publish(...args)).match(/already published/g).length, skipped);
  }
  for (const name of ["pinfold", ...platforms.map((platform) => `@pinfold/${platform}`)]) {
    assert.deepEqual((await manifestOf(name)).repository, fields.repository);
  }
  const rebuilt = standIn(platforms[0], { ...fields, license: "MIT" });
  await assert.rejects(publish(...options, rebuilt), { code: 1, stderr: /with other contents/ });
});

test("the main package waits until the registry serves the binaries", async (t) => {
  const [platform] = foreign;
  const options = ["--registry", registry, "--tag", "old"];
  const args = (version) => [...options, standIn(platform, { version })];
  const hasMain = async (version) =>
    version in (await (await fetch(`${registry}pinfold`)).json()).versions;

  // After an upload, the registry answers this many reads as if the package were absent.
  let hiddenReads = 0;
  let readsPerScan = 1;
  const scan = (request) => {
    if (!request.url.endsWith(platform)) return;
    if (request.method === "PUT") hiddenReads = readsPerScan;
    else if (hiddenReads-- > 0) request.url = "/absent";
  };
  server.prependListener("request", scan);
  t.after(() => server.off("request", scan));

  await publish("--dry-run", ...args("0.0.2"));
  await publish(...args("0.0.2"));
  assert.ok(hiddenReads < 0 && (await hasMain("0.0.2")));

  readsPerScan = Infinity;
  const fastClock = "--import=data:text/javascript,let t = 0; performance.now = () => (t += 1e7)";
  const late = project().run("node", fastClock, join(packageDir, "publish.mjs"), ...args("0.0.3"));
  await assert.rejects(late, { code: 1, stderr: /does not serve/ });
  assert.equal(await hasMain("0.0.3"), false);
});

test("the release workflow leaves no relative link in a package's README", async () => {
  const { dir, run } = project();
  const readmes = ["node/README.md", "python/README.md"];
  for (const file of [...readmes, "node/package.json", "python/pyproject.toml"]) {
    cpSync(join(packageDir, "..", file), join(dir, file));
  }
  const script = join(packageDir, "../.github/link-repository.mjs");
  await run("node", script, "https://example.com/a/b", "v1");
  const read = (file) => readFileSync(join(dir, file), "utf8");
  for (const text of readmes.map(read)) {
    assert.ok(text.includes("(https://example.com/a/b/blob/v1/docs/install.md)"));
    assert.doesNotMatch(text, /\]\((?!https:|#)/);
  }
  const { repository } = JSON.parse(read("node/package.json"));
  assert.equal(repository.url, "git+https://example.com/a/b.git");
});

test("npm refuses to install on Windows, and names WSL", async () => {
  const { dir, run } = project({ NODE_OPTIONS: "--require ./windows.cjs" });
  // npm has chosen its paths by the time that it first asks the registry.
  const imitation = `const { subscribe } = require("node:diagnostics_channel");
  subscribe("http.client.request.start", () =>
    Object.defineProperty(process, "platform", { value: "win32" }));`;
  writeFileSync(join(dir, "windows.cjs"), imitation);
  await assert.rejects(run("npm", "install", "pinfold"), { stderr: /EBADPLATFORM.*use-wsl/s });
});

for (const linker of ["node-modules", "pnp"]) {
  test(`Yarn loads the module and runs the program with the linker ${linker}`, async () => {
    const shop = project({ ...YARN_SETTINGS, YARN_NODE_LINKER: linker });
    await shop.run("node", yarn, "add", "pinfold");
    await assertUsableInYarn(shop);
  });
}

for (const [title, program] of Object.entries({ npm: "npm", pnpm, Bun: bun })) {
  test(`${title} installs only this machine's package, and needs no script`, async () => {
    const shop = project();
    await shop.run(program, "add", "--ignore-scripts", "pinfold");
    assert.deepEqual(downloadedPlatforms(), [HOST]);
    await assertUsable(shop);
  });

  test(`${title} selects the package of every other platform`, async () => {
    for (const name of foreign) {
      const flags = Object.entries(PLATFORMS[name]).map(([flag, value]) => `--${flag}=${value}`);
      await project().run(program, "add", "pinfold", ...flags);
      assert.deepEqual(downloadedPlatforms(), [name]);
    }
  });
}

test("the Bun runtime loads the module and runs the program", async () => {
  const { run } = project();
  await run(bun, "add", "pinfold");
  assert.equal(await run(bun, "-e", SMOKE_TEST), "ok\n");
  assert.equal(await run(bun, "--bun", "run", "pinfold", "--version"), `pinfold ${version}\n`);
});

test("without optional dependencies, the module and the program name the package", async () => {
  const { run } = project();
  await run("npm", "install", "--omit=optional", "pinfold");
  const stderr = new RegExp(`for ${HOST}: the package @pinfold/${HOST} is missing`);
  await assert.rejects(run("node", "-e", SMOKE_TEST), { code: 1, stderr });
  await assert.rejects(run("node_modules/.bin/pinfold", "--version"), { code: 1, stderr });
});

test("the program takes the place of its launcher", async (t) => {
  const { dir, run } = project();
  await run("npm", "install", "pinfold");
  const args = ["serve", "--listen", "127.0.0.1:0", "--data-dir", "two words"];
  const server = spawn("node_modules/.bin/pinfold", args, { cwd: dir });
  t.after(() => server.kill("SIGKILL"));
  await once(server.stdout, "readable");
  // Only the program handles SIGTERM. A launcher that was still running would die of the signal.
  server.kill("SIGTERM");
  assert.deepEqual(await once(server, "exit"), [0, null]);
});

test("a bundle includes the module from the platform's package", async () => {
  const { dir, run } = project();
  await run("npm", "install", "pinfold");
  await build({
    stdin: { contents: SMOKE_TEST, resolveDir: dir },
    bundle: true,
    logOverride: { "empty-glob": "silent" },
    platform: "node",
    loader: { ".node": "copy" },
    outfile: join(dir, "bundle/app.js"),
  });
  rmSync(join(dir, "node_modules"), { recursive: true });
  assert.equal(await run("node", "bundle/app.js"), "ok\n");
});

test("a lock file from this machine works on another platform", async () => {
  const { dir, run } = project();
  await run("npm", "install", "pinfold");
  const { packages } = JSON.parse(readFileSync(join(dir, "package-lock.json"), "utf8"));
  assert.ok(Object.values(packages).every(({ hasInstallScript }) => !hasInstallScript));
  const name = foreign.at(-1);
  requests.length = 0;
  await run("npm", "ci", `--os=${PLATFORMS[name].os}`, `--cpu=${PLATFORMS[name].cpu}`);
  assert.deepEqual(downloadedPlatforms(), [name]);
});
