// Tests every documented way to install without a registry. Each must include the program, and none
// may ask the registry for a name of this project, because a stranger could own that name.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { before, describe, test } from "node:test";
import {
  assertUsable,
  assertUsableInYarn,
  bun,
  packageDir,
  packagesIn,
  pnpm,
  project,
  publishInstalled,
  requests,
  tarball,
  temporaryDir,
  version,
  YARN_SETTINGS,
  yarn,
} from "./registry.mjs";

function assertOnlyThirdPartyRequests() {
  assert.match(requests.join(), /undici-types/, "the installation used another registry");
  assert.deepEqual(
    requests.filter((path) => path.includes("pinfold")),
    [],
  );
}

const INSTALLATIONS = {
  "npm, from a tarball": ["npm", "install", tarball],
  "pnpm, from a tarball": [pnpm, "add", tarball],
  "Bun, from a tarball": [bun, "add", tarball],
  "npm, from a copy of a clone": ["npm", "install", "--install-links", packageDir],
};

for (const [title, command] of Object.entries(INSTALLATIONS)) {
  test(title, async () => {
    const shop = project();
    await shop.run(...command);
    await assertUsable(shop);
    assertOnlyThirdPartyRequests();
  });
}

test("npm, from a link to a clone", async () => {
  const shop = project();
  await shop.run("npm", "install", packageDir);
  await assertUsable(shop);
  assert.deepEqual(requests, []);
});

test("npm ci and npm update, after an installation from a tarball", async () => {
  const shop = project();
  await shop.run("npm", "install", tarball);
  await shop.run("npm", "ci");
  await shop.run("npm", "update");
  await assertUsable(shop);
  assertOnlyThirdPartyRequests();
});

/**
 * Returns a directory with a `cargo` that reports the tarball's binaries as its output. This saves
 * a build, which `cargo x packages node` tests with the real cargo.
 */
function prebuiltCargo() {
  const dir = temporaryDir();
  execFileSync("tar", ["-xzf", tarball, "-C", dir]);
  const native = join(dir, "package/native");
  const message = (kind, name, file) =>
    JSON.stringify({
      reason: "compiler-artifact",
      target: { kind: [kind], name },
      filenames: [join(native, file)],
    });
  const module = readdirSync(native).find((file) => file.endsWith(".node"));
  const lines = [message("cdylib", "pinfold_node", module), message("bin", "pinfold", "pinfold")];
  writeFileSync(join(dir, "cargo"), `#!/bin/sh\necho '${lines.join("\n")}'\n`, { mode: 0o755 });
  return dir;
}

/**
 * Returns a package that poses as a later release of TypeScript, and has no compiler. A build fails
 * if it takes the newest release in the range instead of the tested one.
 */
function emptyCompiler() {
  const dir = temporaryDir();
  const tested = readFileSync(join(packageDir, "node_modules/typescript/package.json"), "utf8");
  const [major, minor] = JSON.parse(tested).version.split(".").map(Number);
  const manifest = { name: "typescript", version: `${major}.${minor + 1}.0` };
  writeFileSync(join(dir, "package.json"), JSON.stringify(manifest));
  return dir;
}

describe("from git", () => {
  const repository = join(packageDir, "..");
  const url = `git+file://${repository}`;
  const PATH = prebuiltCargo() + delimiter + process.env.PATH;

  before(async () => {
    const modules = join(packageDir, "node_modules");
    await publishInstalled([
      join(modules, "@opentelemetry/api"),
      join(modules, "typescript"),
      ...packagesIn(join(modules, "@typescript")),
      emptyCompiler(),
    ]);
  });

  test("npm", async () => {
    const shop = project({ PATH });
    await shop.run("npm", "install", "--allow-git=root", url);
    await assertUsable(shop);
    assertOnlyThirdPartyRequests();
  });

  test("Yarn", async () => {
    // Yarn rejects a file URL, so git maps another address to the repository.
    const address = "https://git.invalid/pinfold.git";
    const shop = project({
      ...YARN_SETTINGS,
      PATH,
      GIT_CONFIG_COUNT: "1",
      GIT_CONFIG_KEY_0: `url.file://${repository}.insteadOf`,
      GIT_CONFIG_VALUE_0: address,
    });

    writeFileSync(join(shop.dir, ".yarnrc.yml"), `approvedGitRepositories: ["${address}"]\n`);
    await shop.run("node", yarn, "add", `pinfold@git+${address}`);
    await assertUsableInYarn(shop);
    assertOnlyThirdPartyRequests();
  });

  test("npm pack creates a tarball that needs no script", async () => {
    const builder = project({ PATH });
    await builder.run("npm", "pack", "--allow-git=all", url);

    const shop = project();
    const packed = join(builder.dir, `pinfold-${version}.tgz`);
    await shop.run("npm", "install", "--ignore-scripts", packed);
    await assertUsable(shop);
  });
});
