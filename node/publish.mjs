// Publishes the tarballs of `cargo x packages` to an npm registry.
//
// Each tarball is complete, and works on one platform. A registry instead gets one package with the
// binaries of each platform, and a main package that lists those as optional dependencies. The main
// package is never kept as a file: installing that file would fetch the platform packages from the
// user's default registry, where a stranger may own their names.
//
// After a failure, run the script again with the same tarballs. It skips what is already published.
import { execFileSync, spawnSync } from "node:child_process";
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const USAGE = "usage: node publish.mjs --registry URL [--tag TAG] [--dry-run] TARBALL...";

/** The launcher's path. Yarn passes a command to Node unless its extension is that of a binary. */
const LAUNCHER = "native/pinfold.bin";

/** How long to wait for the platform packages. npm serves an upload only after scanning it. */
const WAIT_MINUTES = 120;
const POLL_INTERVAL_MS = 5000;

function writeManifest(dir, manifest) {
  writeFileSync(join(dir, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
}

/** Unpacks a tarball below `scratch`, and returns its directory, manifest and platform name. */
function unpack(tarball, scratch) {
  const dir = mkdtempSync(join(scratch, "tarball-"));
  execFileSync("tar", ["-xzf", tarball, "-C", dir, "--strip-components=1"], { stdio: "inherit" });
  const platform = readdirSync(dir, { recursive: true })
    .map((file) => file.match(/^native\/pinfold\.(.+)\.node$/)?.[1])
    .find(Boolean);
  if (platform === undefined) {
    throw new Error(`${tarball} has no native module; pass tarballs from cargo x packages`);
  }
  const manifest = JSON.parse(readFileSync(join(dir, "package.json"), "utf8"));
  return { tarball, dir, manifest, platform };
}

/** Throws unless the tarballs have one version and different platforms. */
function checkConsistency(sources) {
  const [first] = sources;
  for (const source of sources) {
    if (source.manifest.version !== first.manifest.version) {
      throw new Error(`${first.tarball} and ${source.tarball} have different versions`);
    }
    const earlier = sources.find(({ platform }) => platform === source.platform);
    if (earlier !== source) {
      throw new Error(`${earlier.tarball} and ${source.tarball} are both for ${source.platform}`);
    }
  }
}

/** Moves the binaries of an unpacked tarball into a new package, and returns that package. */
function platformPackage({ dir: source, manifest, platform }) {
  const dir = `${source}-binaries`;
  renameSync(join(source, "native"), dir);
  for (const file of ["LICENSE", "THIRD-PARTY-NOTICES"]) {
    copyFileSync(join(source, file), join(dir, file));
  }
  const { version, license, repository, engines, os, cpu, libc } = manifest;
  const name = `@pinfold/${platform}`;
  writeManifest(dir, {
    name,
    version,
    description: `The native module and the program of the pinfold package for ${platform}`,
    license,
    repository,
    main: `pinfold.${platform}.node`,
    engines,
    os,
    cpu,
    libc,
  });
  return { name, version, os, dir };
}

/** Turns an unpacked tarball whose binaries were moved out into the main package. */
function mainPackage({ dir, manifest }, platformPackages) {
  mkdirSync(join(dir, "native"));
  copyFileSync(new URL("launcher.sh", import.meta.url), join(dir, LAUNCHER));
  const { private: _private, cpu: _cpu, libc: _libc, ...portable } = manifest;
  const versions = platformPackages.map(({ name, version }) => [name, version]);
  writeManifest(dir, {
    ...portable,
    bin: { pinfold: LAUNCHER },
    os: [...new Set(platformPackages.flatMap(({ os }) => os))].sort(),
    optionalDependencies: Object.fromEntries(versions.sort()),
  });
  return { name: manifest.name, version: manifest.version, dir };
}

/**
 * Asks the registry for the checksum of `id`, which has the form `NAME@VERSION`.
 *
 * @param {string} id
 * @param {string[]} npmOptions
 * @returns {{ checksum: string, isDenied: boolean }} The checksum is empty after any failure.
 */
function lookUp(id, npmOptions) {
  const query = ["view", id, "dist.shasum", "--json=false", ...npmOptions];
  const { status, stdout, stderr } = spawnSync("npm", query, { encoding: "utf8" });
  return { checksum: status === 0 ? stdout.trim() : "", isDenied: /code E40[13]/.test(stderr) };
}

/**
 * Returns `true` if the registry already has this package. Throws if the version exists with other
 * contents, because the main package must not depend on another build's or a stranger's binaries.
 *
 * @param {{ name: string, version: string, dir: string }} pack
 * @param {string[]} npmOptions
 * @returns {boolean}
 */
function isPublished({ name, version, dir }, npmOptions) {
  const id = `${name}@${version}`;
  // Any failure other than an absent package recurs in `npm publish`, which reports it.
  const published = lookUp(id, npmOptions).checksum;
  if (!published) return false;
  const packed = execFileSync("npm", ["pack", dir, "--dry-run", "--json"], { encoding: "utf8" });
  if (Object.values(JSON.parse(packed))[0].shasum !== published) {
    throw new Error(
      `${id} is already published with other contents; use the same tarballs and the same ` +
        "version of Node as before, or release a new version",
    );
  }
  return true;
}

/**
 * Publishes a package, unless the registry already has it.
 *
 * @param {{ name: string, version: string, dir: string }} pack
 * @param {string[]} npmOptions
 */
function upload(pack, npmOptions) {
  if (isPublished(pack, npmOptions)) {
    console.log(`${pack.name}@${pack.version} is already published`);
  } else {
    const options = ["--access=public", "--loglevel=warn", ...npmOptions];
    execFileSync("npm", ["publish", pack.dir, ...options], { stdio: "inherit" });
  }
}

/**
 * Waits until the registry serves `id`, and throws at `deadline`, a value of `performance.now()`.
 *
 * @param {string} id
 * @param {string[]} npmOptions
 * @param {number} deadline
 * @returns {Promise<void>}
 */
async function waitUntilServed(id, npmOptions, deadline) {
  for (let polls = 0; ; polls++) {
    const { checksum, isDenied } = lookUp(id, npmOptions);
    if (checksum) return;
    if (isDenied) {
      console.error(`pinfold: not waiting for ${id}, because this account may not read it`);
      return;
    }
    if (performance.now() >= deadline) {
      throw new Error(
        `the registry does not serve ${id} after ${WAIT_MINUTES} minutes, so the main package ` +
          "was not published; run this command again once it does",
      );
    }
    if (polls === 0) console.error(`pinfold: waiting for the registry to serve ${id}`);
    await sleep(POLL_INTERVAL_MS);
  }
}

async function publish(tarballs, npmOptions, scratch) {
  const sources = tarballs.map((tarball) => unpack(tarball, scratch));
  checkConsistency(sources);
  const platformPackages = sources.map(platformPackage);
  const main = mainPackage(sources[0], platformPackages);
  for (const pack of platformPackages) upload(pack, npmOptions);

  // An installation omits an optional dependency that is not served yet, and so does its lock file.
  if (!npmOptions.includes("--dry-run=true")) {
    const deadline = performance.now() + WAIT_MINUTES * 60_000;
    for (const { name, version } of platformPackages) {
      await waitUntilServed(`${name}@${version}`, npmOptions, deadline);
    }
  }

  // The main package goes last. If the registry refuses a name, nothing depends on that name.
  upload(main, npmOptions);
}

const scratch = mkdtempSync(join(tmpdir(), "pinfold-publish-"));
try {
  const { values, positionals: tarballs } = parseArgs({
    options: {
      registry: { type: "string" },
      tag: { type: "string" },
      "dry-run": { type: "boolean" },
    },
    allowPositionals: true,
  });
  if (!values.registry || tarballs.length === 0) throw new Error(USAGE);
  const npmOptions = Object.entries(values).map(([name, value]) => `--${name}=${value}`);
  // A registry that .npmrc sets for the scope would override --registry.
  await publish(tarballs, [...npmOptions, `--@pinfold:registry=${values.registry}`], scratch);
} catch (error) {
  console.error(`pinfold: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(scratch, { recursive: true });
}
