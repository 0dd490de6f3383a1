// Tests which native module the package picks, and its errors when it cannot load that module.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { extended } from "../extended.mjs";

const GLIBC = "7f00-7f01 r-xp 0 fe:00 1 /usr/lib/x86_64-linux-gnu/libc.so.6\n";
const OLD_GLIBC = "7f00-7f01 r-xp 0 fe:00 1 /usr/lib64/libc-2.17.so\n";
const MUSL = "7f00-7f01 r-xp 0 fe:00 1 /lib/ld-musl-x86_64.so.1\n";
const DEBIAN_MUSL = "7f00-7f01 r-xp 0 fe:00 1 /usr/lib/x86_64-linux-musl/libc.so\n";

const SYSTEMS = [
  ["linux-x64-gnu", { platform: "linux", arch: "x64", maps: GLIBC }],
  ["linux-arm64-gnu", { platform: "linux", arch: "arm64", maps: OLD_GLIBC }],
  ["linux-x64-musl", { platform: "linux", arch: "x64", maps: MUSL }],
  ["linux-arm64-musl", { platform: "linux", arch: "arm64", maps: DEBIAN_MUSL }],
  ["linux-x64-gnu", { platform: "linux", arch: "x64", header: { glibcVersionRuntime: "2.36" } }],
  ["linux-x64-musl", { platform: "linux", arch: "x64", header: {} }],
  ["darwin-x64", { platform: "darwin", arch: "x64" }],
  ["darwin-arm64", { platform: "darwin", arch: "arm64" }],
];

const ALPINE = { platform: "linux", arch: "x64", maps: MUSL };

/** The manifest of a package that comes from a registry. */
const PUBLISHED = {
  "package.json": JSON.stringify({
    optionalDependencies: Object.fromEntries(
      SYSTEMS.map(([name]) => [`@pinfold/${name}`, "1.0.0"]),
    ),
  }),
};

/** Imitates a system, and prints the loaded module or the error. Without `maps`, /proc fails. */
const PROGRAM = `
const { loadNativeModule } = require("./binaries.js");
const { platform, arch, maps, header } = JSON.parse(process.argv[1]);
Object.defineProperties(process, { platform: { value: platform }, arch: { value: arch } });
process.report.getReport = () => ({ header });
const fs = require("node:fs");
const { readFileSync } = fs;
fs.readFileSync = (path, encoding) =>
  path === "/proc/self/maps" ? (maps ?? readFileSync("")) : readFileSync(path, encoding);
try {
  console.log(loadNativeModule());
} catch (error) {
  console.log(error.message, "CAUSE", error.cause.code);
}
`;

/** Runs the loader on `system`, in a package that consists of the loader and `files`. */
function load(t, system, files) {
  const dir = mkdtempSync(join(tmpdir(), "pinfold-platform-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const cwd = join(dir, "dist/host");
  cpSync(fileURLToPath(new URL("../../dist/host", import.meta.url)), cwd, { recursive: true });
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), text);
  }
  const args = ["-e", PROGRAM, JSON.stringify(system)];
  return execFileSync(process.execPath, args, { cwd, encoding: "utf8" }).trim();
}

/** Stand-ins for the platform packages. Each exports the name of its platform. */
const PLATFORM_PACKAGES = Object.fromEntries(
  SYSTEMS.map(([name]) => [`node_modules/@pinfold/${name}/index.js`, `module.exports = "${name}"`]),
);

extended("each system loads its own package when all packages are installed", (t) => {
  for (const [name, system] of SYSTEMS) {
    assert.equal(load(t, system, { ...PUBLISHED, ...PLATFORM_PACKAGES }), name);
  }
});

test("the error for a missing platform package names it and says how to install it", (t) => {
  assert.match(
    load(t, ALPINE, PUBLISHED),
    /for linux-x64-musl: the package @pinfold\/linux-x64-musl is missing.*--omit=optional/,
  );
});

test("a package that was built from source never loads or recommends a platform package", (t) => {
  const message = load(t, ALPINE, PLATFORM_PACKAGES);
  assert.match(message, /native\/pinfold.linux-x64-musl.node is missing.*cargo x node --release/);
  assert.doesNotMatch(message, /@pinfold\/linux/);
});

test("the error for a damaged module has the message of the dynamic loader", (t) => {
  const cause = /on linux-x64-musl: .*(too short|mach-o|format error).*CAUSE ERR_DLOPEN_FAILED/s;
  assert.match(load(t, ALPINE, { "native/pinfold.linux-x64-musl.node": "text" }), cause);
  const files = { ...PUBLISHED, "node_modules/@pinfold/linux-x64-musl/index.node": "text" };
  const message = load(t, ALPINE, files);
  assert.match(message, /cannot load the package @pinfold\/linux-x64-musl/);
  assert.match(message, cause);
});

/** Compiles a shared library whose `dependency` is not installed. */
function libraryThatNeeds(t, dependency) {
  const cwd = mkdtempSync(join(tmpdir(), "pinfold-library-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const options = ["-shared", "-xc", "/dev/null", "-xnone", "-o"];
  execFileSync("cc", [...options, "needed.so", `-Wl,-soname,${dependency}`], { cwd });
  execFileSync("cc", [...options, "a.so", "-Wl,--no-as-needed", "needed.so"], { cwd });
  return readFileSync(join(cwd, "a.so"));
}

const LINUX_ONLY = { skip: process.platform !== "linux" };

test("the error for a missing shared library says what to install", LINUX_ONLY, (t) => {
  for (const [dependency, advice] of [
    ["libabsent.so.1", /Install the system package that provides .* libabsent\.so\.1 CAUSE/],
    ["ld-other.so.1", /Install the tarball for this platform/],
  ]) {
    const files = { "native/pinfold.linux-x64-musl.node": libraryThatNeeds(t, dependency) };
    assert.match(load(t, ALPINE, files), advice);
  }
});

test("a platform without a prebuilt package is told what to do", (t) => {
  const riscv = { platform: "linux", arch: "riscv64", maps: GLIBC };
  assert.match(load(t, riscv, PUBLISHED), /for linux-riscv64-gnu.*cargo x node --release/);
  assert.match(load(t, { platform: "win32", arch: "x64" }, PUBLISHED), /win32-x64.*WSL/);
});
