import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";

const require = createRequire(import.meta.url);
// All of it, to be looked up by name.
const module = await import("../index.mjs");
const vocabulary = require("../dist/vocabulary.js");
const { native } = require("../dist/native.js");
const api = JSON.parse(native.api());

const camel = (name) => name.replace(/_[a-z]/g, (part) => part[1].toUpperCase());

test("the module was built with the table that the package was generated from", () => {
  assert.equal(api.version, vocabulary.API_VERSION);
  const codes = api.errors.map(({ name, code }) => [name, code]);
  assert.deepEqual(Object.fromEntries(codes), vocabulary.ErrorCode);
  for (const { name, variants } of api.enums) {
    const values = variants.map((variant) => [variant.name, variant.value]);
    assert.deepEqual(
      Object.fromEntries(values),
      vocabulary[`${name.toUpperCase()}_VALUES`],
      `run cargo x gen, then build again: the enumeration ${name} differs`,
    );
  }
  const all = [...api.operations, ...api.recipes.flatMap(({ operations }) => operations)];
  const operations = all.map(({ name, args }) => [name, args.map((arg) => arg.name)]);
  assert.deepEqual(Object.fromEntries(operations), vocabulary.OPERATIONS);
});

test("every operation of the session is a method of Client", () => {
  for (const { name } of api.operations) {
    assert.equal(typeof module.Client.prototype[camel(name)], "function", name);
  }
});

test("every operation of a recipe is offered", () => {
  const folder = new URL("../src/", import.meta.url);
  const files = readdirSync(folder, { recursive: true });
  const sources = files.filter((name) => name.endsWith(".ts") && name !== "vocabulary.ts");
  const text = sources.map((name) => readFileSync(new URL(name, folder), "utf8")).join("");
  const operations = api.recipes.flatMap((recipe) => recipe.operations.map(({ name }) => name));
  // The App reads progress and dead letters through its own operations. The worker reaches the
  // others through `worker_serve`, `worker_serve_app` and `worker_settle`. A member uses
  // `partitioner_join`.
  assert.deepEqual(
    operations.filter((name) => !text.includes(`"${name}"`)),
    [
      "partitioner_start",
      "task_queue_last_progress",
      "task_queue_dead_letters_of",
      "schedule_declare",
      "worker_start",
      "worker_fail",
      "worker_retry",
      "worker_release",
    ],
  );
});

test("both module systems export the same things", () => {
  const script = require("../dist/index.js");
  assert.deepEqual(Object.keys(module).sort(), Object.keys(script).sort());
  for (const name of Object.keys(script)) assert.equal(module[name], script[name], name);
});
