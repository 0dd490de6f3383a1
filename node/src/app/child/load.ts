// Imports the application's module and finds its App.

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { setTimeout } from "../../host/timers";
import { trace } from "../../recipes/tasks/failure";
import { App } from "../app";
import { describeThrown } from "../attempt";
import { whileLoading } from "../loading";

/** The longest wait for the requests that the import has left pending, in milliseconds. */
const MAX_SETTLE_MS = 250;

const REQUIRE_OPTION = /(^|\s)(-r|--require)[\s=]/;
const IMPORT_OPTION = /(^|\s)--(import|loader|experimental-loader)[\s=]/;
const TYPESCRIPT_REMEDY = "compile it, or set NODE_OPTIONS='--import tsx'";
const UNRESOLVED_IMPORT_CODES = [
  "ERR_INVALID_MODULE_SPECIFIER",
  "ERR_MODULE_NOT_FOUND",
  "ERR_UNSUPPORTED_DIR_IMPORT",
  "MODULE_NOT_FOUND",
];

/** An error whose message says everything, so that no stack trace is shown. */
class TargetError extends Error {}

/** Returns the App that `FILE[:EXPORT]` refers to. */
export async function loadApp(target: string): Promise<App> {
  const [file, name] = split(target);
  if (!existsSync(file)) throw new TargetError(`cannot find ${resolve(file)}`);
  return whileLoading(async (created) => {
    const namespace = await evaluate(resolve(file));
    // The exports of a CommonJS module are the properties of its default export.
    const exported = (key: string): unknown => namespace[key] ?? namespace.default?.[key];
    if (name !== undefined) {
      const app = await exported(name);
      if (app instanceof App) return app;
      if (app === undefined) throw new TargetError(`${file} has no export named ${name}`);
      throw notAnApp(file, name, app);
    }
    const named = await exported("app");
    const defaults: unknown[] = [namespace.default, namespace.default?.default];
    const find = (): App | undefined =>
      [named, ...defaults, ...(created.length === 1 ? created : [])].find(
        (it) => it instanceof App,
      );
    // A default export can also be the promise of a program that never ends.
    if (!find()?.manifest({ mayBeEmpty: true }).definitions.length) {
      defaults.push(...(await Promise.all(defaults)));
    }
    const app = find();
    if (app) return app;
    for (const candidate of defaults) checkNotForeign(file, candidate);
    if (created.length > 1) {
      throw new TargetError(
        `${file} creates ${created.length} Apps; export one as app, or choose one with ` +
          `${file}:NAME`,
      );
    }
    if (named !== undefined) throw notAnApp(file, "app", named);
    throw new TargetError(
      `${file} creates no pinfold App; export one, or a promise of one, as app. If it is a ` +
        "bundle, mark pinfold as external",
    );
  });
}

function notAnApp(file: string, name: string, value: unknown): TargetError {
  checkNotForeign(file, value);
  return new TargetError(`the export ${name} of ${file} is not a pinfold App, or a promise of one`);
}

type Namespace = Record<string, unknown> & { readonly default?: Record<string, unknown> };

/** Evaluates a module with the loader that `node FILE` would choose. */
async function evaluate(file: string): Promise<Namespace> {
  // `import` bypasses a CommonJS hook such as that of ts-node. Without a hook, it loads anything.
  if (hasOption(REQUIRE_OPTION) && !hasOption(IMPORT_OPTION) && !isEsModule(file)) {
    try {
      return { default: createRequire(file)(file) };
    } catch (error) {
      // Node retries a file whose syntax turns out to be that of an ES module.
      const { code, message } = Object(error) as NodeJS.ErrnoException;
      const isEsm = code === "ERR_REQUIRE_ASYNC_MODULE" || /outside a module/.test(message);
      if (!isEsm) throw error;
    }
  }
  return import(pathToFileURL(file).href);
}

function hasOption(option: RegExp): boolean {
  return option.test([process.env.NODE_OPTIONS, ...process.execArgv].join(" "));
}

/** Whether the extension of `file` or the nearest package.json declares it an ES module. */
function isEsModule(file: string): boolean {
  if (/\.[cm][jt]s$/.test(file)) return /\.m[jt]s$/.test(file);
  for (let dir = dirname(file); ; dir = dirname(dir)) {
    const manifest = join(dir, "package.json");
    if (existsSync(manifest)) return JSON.parse(readFileSync(manifest, "utf8")).type === "module";
    if (dir === dirname(dir)) return false;
  }
}

/** Throws if `value` is an App that another copy of this package has created. */
function checkNotForeign(file: string, value: unknown): void {
  const { root, remote, worker } = Object(value) as Partial<App>;
  if (typeof root !== "string" || !remote || !worker) return;
  throw new TargetError(
    `the App of ${file} comes from another copy of pinfold than ${resolve(__dirname, "../../..")}` +
      "; install the package once, and mark it as external in a bundle",
  );
}

/**
 * Waits for the connection attempts, name lookups and file operations that the module has started
 * without awaiting them. If one of them ends the process, no task has then used an attempt.
 */
export async function settleImport(): Promise<void> {
  const deadline = performance.now() + MAX_SETTLE_MS;
  const isPending = (): boolean =>
    process.getActiveResourcesInfo().some((kind) => /Req|Connect/.test(kind));
  do {
    await new Promise((resolve) => setTimeout(resolve, 1));
  } while (isPending() && performance.now() < deadline);
}

/** Describes an error from loading `target`, in the fields of a `load_error` frame. */
export function describeLoadError(
  target: string,
  error: unknown,
): { readonly message: string; readonly trace: string } {
  if (error instanceof TargetError) return { message: error.message, trace: "" };
  const [file] = split(target);
  const { code, message } = Object(error) as NodeJS.ErrnoException;
  if (code === "ERR_UNKNOWN_FILE_EXTENSION" && /"\.[jt]sx"/.test(message)) {
    const problem = hasOption(REQUIRE_OPTION)
      ? "a loader from --require cannot load JSX as an ES module;"
      : "Node cannot run JSX;";
    return { message: `${problem} ${TYPESCRIPT_REMEDY}`, trace: "" };
  }
  if (code === "ERR_UNKNOWN_FILE_EXTENSION" && /"\.[cm]?ts"/.test(message)) {
    const problem = hasOption(REQUIRE_OPTION)
      ? "a loader from --require cannot load TypeScript as an ES module;"
      : `Node ${process.version} cannot run TypeScript; use Node 22.18 or later,`;
    return { message: `${problem} ${TYPESCRIPT_REMEDY}`, trace: "" };
  }
  let [summary = ""] = describeThrown(error).split("\n");
  const hasLoader = hasOption(REQUIRE_OPTION) || hasOption(IMPORT_OPTION);
  if (/\.[cm]?ts$/.test(file) && !hasLoader) summary += adviseOnTypeScript(error);
  const location = error instanceof SyntaxError ? locateSyntaxError(file) : "";
  return { message: summary, trace: location || trace(error) };
}

/** Returns the advice for an error that can come from the limits of Node's TypeScript support. */
function adviseOnTypeScript(error: unknown): string {
  const { code = "", message } = Object(error) as NodeJS.ErrnoException;
  if (UNRESOLVED_IMPORT_CODES.includes(code)) {
    const imports = "path aliases or imports without the .ts extension";
    return `; Node does not read tsconfig.json, so for ${imports} ${TYPESCRIPT_REMEDY}`;
  }
  if (!(error instanceof SyntaxError)) return "";
  const isImport = /does not provide an export named/.test(message);
  const syntax = isImport ? "a type that is imported without `type`" : "decorators or enums";
  return `; Node only strips types, so for ${syntax} ${TYPESCRIPT_REMEDY}`;
}

function split(target: string): [file: string, name: string | undefined] {
  const match = existsSync(target) ? null : /^(.+):([^:/]+)$/.exec(target);
  return [match?.[1] ?? target, match?.[2]];
}

/** Returns the line of a syntax error, which the stack omits if `file` is an ES module. */
function locateSyntaxError(file: string): string {
  if (!/\.[cm]?js$/.test(file)) return "";
  // A preloaded module would run even under `--check`, and could print or keep the process alive.
  const env = { ...process.env, NODE_OPTIONS: "" };
  const { status, stderr } = spawnSync(process.execPath, ["--check", file], {
    encoding: "utf8",
    env,
  });
  return status ? (stderr.split("\n    at ")[0] ?? "") : "";
}
