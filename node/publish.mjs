// Publishes the tarballs of `cargo x packages` to an npm registry.
//
// Each tarball is complete, and works on one platform. A registry instead gets one package with the
// binaries of each platform, and a main package that lists those as optional dependencies. The main
// package is never kept as a file: installing that file would fetch the platform packages from the
// user's default registry, where a stranger may own their names.
import { execFileSync } from "node:child_process";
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
import { parseArgs } from "node:util";

const USAGE = "usage: node publish.mjs --registry URL [--tag TAG] [--dry-run] TARBALL...";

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
  const { version, license, engines, os, cpu, libc } = manifest;
  const name = `pinfold-${platform}`;
  writeManifest(dir, {
    name,
    version,
    description: `The native module and the program of the pinfold package for ${platform}`,
    license,
    main: `pinfold.${platform}.node`,
    engines,
    os,
    cpu,
    libc,
  });
  return { name, version, dir };
}

/** Turns an unpacked tarball whose binaries were moved out into the main package. */
function mainPackage({ dir, manifest }, platformPackages) {
  mkdirSync(join(dir, "native"));
  copyFileSync(new URL("launcher.sh", import.meta.url), join(dir, "native/pinfold"));
  const { private: _private, os: _os, cpu: _cpu, libc: _libc, ...portable } = manifest;
  const versions = platformPackages.map(({ name, version }) => [name, version]);
  writeManifest(dir, { ...portable, optionalDependencies: Object.fromEntries(versions) });
  return { dir };
}

function publish(tarballs, npmOptions, scratch) {
  const sources = tarballs.map((tarball) => unpack(tarball, scratch));
  checkConsistency(sources);
  const platformPackages = sources.map(platformPackage);
  // The main package goes last. If the registry refuses a name, nothing depends on that name.
  for (const { dir } of [...platformPackages, mainPackage(sources[0], platformPackages)]) {
    execFileSync("npm", ["publish", dir, "--loglevel=warn", ...npmOptions], { stdio: "inherit" });
  }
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
  publish(tarballs, npmOptions, scratch);
} catch (error) {
  console.error(`pinfold: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(scratch, { recursive: true });
}
