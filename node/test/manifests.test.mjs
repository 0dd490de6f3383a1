// TypeScript 5 ignores `exports` in a project with `"module": "commonjs"`, and finds the types of
// the other entry points through `typesVersions`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const MANIFESTS = { "node/package.json": "../package.json", "package.json": "../../package.json" };

for (const [name, path] of Object.entries(MANIFESTS)) {
  test(`typesVersions has every typed entry point of ${name}`, () => {
    const manifest = JSON.parse(readFileSync(new URL(path, import.meta.url), "utf8"));
    const { ".": main, ...others } = manifest.exports;
    const expected = Object.entries(others)
      .filter(([, target]) => typeof target !== "string")
      .map(([entry, target]) => [entry.slice("./".length), [(target.require ?? target).types]]);

    assert.equal(manifest.types, main.require.types);
    assert.deepEqual(manifest.typesVersions, { "*": Object.fromEntries(expected) });
  });
}
