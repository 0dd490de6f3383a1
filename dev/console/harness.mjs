// Starts the server and the browser that the console tests share, and checks pages.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { chromium } from "playwright-core";

const {
  PINFOLD_PROGRAM: program,
  PINFOLD_BROWSER: browserPath,
  PINFOLD_PICTURES: pictures,
} = process.env;
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const env = { ...process.env, NO_COLOR: "1" };
const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 390, height: 800 };

/** Markup that the console must render as plain text wherever users can store it. */
export const HOSTILE = '<img src=x onerror="alert(1)">';
export const ADMIN = "admin:open sesame";

const children = [];
let browser;
export let page;
export let consoleUrl;

/** Returns the path of a file or directory that only this run of the tests uses. */
export const scratch = (name) => `${pictures}/${name}`;

export const serverAddress = () => env.PINFOLD_HOSTS;

export const pinfold = (...args) => execFileSync(program, args, { env, encoding: "utf8" }).trim();

/** Starts a `pinfold` command that runs until the tests end. */
export function startPinfold(args, stdio = "ignore") {
  const child = spawn(program, args, { env, stdio });
  children.push(child);
  return child;
}

/** Creates a subtree from lists of a relative path, its data and its sequence counter. */
export function importTree(root, znodes, hosts = env.PINFOLD_HOSTS) {
  const acl = ["world:anyone:cdrwa"];
  const line = ([path, data, sequence]) => JSON.stringify({ path, data, sequence, acl });
  const input = znodes.map(line).join("\n");
  execFileSync(program, ["import", root, "--hosts", hosts], { env, input });
}

/** Resolves to the first group of `pattern` in a child's output. Rejects if the child exits. */
export const waitForOutput = (child, stream, pattern) =>
  new Promise((resolve, reject) => {
    let text = "";
    stream.on("data", (data) => {
      text += data;
      const found = pattern.exec(text);
      if (found) {
        resolve(found[1]);
      }
    });
    child.on("exit", (status) => reject(new Error(`exit status ${status}: ${text}`)));
  });

/** Returns the setting that makes `credentials` those of the super user. */
export function superUser(credentials) {
  const digest = createHash("sha1").update(credentials).digest("base64");
  return `-DDigestAuthenticationProvider.superDigest=${credentials.split(":")[0]}:${digest}`;
}

/** Returns distinct ports on which nothing listens. */
export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

/** Runs `pinfold serve`, and returns its process, its console's URL and its hosts. */
export async function serve(args, adminPort = 0) {
  const admin = ["-Dadmin.enableServer=true", `-Dadmin.serverPort=${adminPort}`];
  const child = startPinfold(["serve", ...args, ...admin], ["ignore", "pipe", "pipe"]);
  const [address, hosts] = await Promise.all([
    waitForOutput(child, child.stderr, /Admin HTTP server listening on ([\d.:]+)\//),
    waitForOutput(child, child.stdout, /serving on (\S+)\s/),
  ]);
  return { child, url: `http://${address}/console`, hosts };
}

/** Starts a standalone server with the data directory `name`. */
export const startServer = (name, settings, adminPort = 0) =>
  serve(["--listen", "127.0.0.1:0", "--data-dir", scratch(name), ...settings], adminPort);

async function openPage(options) {
  const opened = await browser.newPage({ viewport: WIDE, ...options });
  opened.setDefaultTimeout(60_000);
  opened.on("dialog", (shown) => {
    assert.equal(shown.type(), "beforeunload", "a user's text was executed as a script");
    return shown.accept();
  });
  opened.on("pageerror", (error) => assert.fail(error));
  return opened;
}

/** Replaces `page` with one that has Playwright's `options`, until the test `context` ends. */
export async function useOwnPage(context, options = {}) {
  const shared = page;
  page = await openPage(options);
  context.after(async () => {
    await page.close();
    page = shared;
  });
}

export async function start() {
  const server = await startServer("data", ["-Dpinfold.consoleTeamLogin=true", superUser(ADMIN)]);
  consoleUrl = server.url;
  env.PINFOLD_HOSTS = server.hosts;
  const flags = ["--disable-gpu", "--disable-background-networking", "--disable-component-update"];
  browser = await chromium.launch({ executablePath: browserPath, args: flags });
  page = await openPage({});
}

export async function stop() {
  await browser?.close();
  // Workers stop before the server does.
  for (const child of children.reverse()) {
    if (child.exitCode === null && child.kill()) {
      await new Promise((resolve) => child.once("exit", resolve));
    }
  }
}

export const open = (fragment) => page.goto(`${consoleUrl}#${fragment}`);

/** Calls the console's API as the super user. */
export const fetchApi = (route, url = consoleUrl) =>
  fetch(`${url}/api/${route}`, { headers: { Authorization: `digest ${ADMIN}` } });

export const waitForText = (text) => page.getByText(text).first().waitFor();

export const button = (name) => page.getByRole("button", { name, exact: true });

export const dialog = () => page.getByRole("dialog");

export async function submitLogin(credentials) {
  await page.getByLabel("USER:PASSWORD").fill(credentials);
  await button("Log in").click();
}

/** Reloads the page, which forgets an entered password, and then logs in as the super user. */
export async function logIn() {
  await page.reload();
  await submitLogin(ADMIN);
  await button("Log out").waitFor();
}

export async function openAsAdmin(fragment) {
  await open(fragment);
  await logIn();
}

/** Holds back the requests to `route` until the returned function is called. */
export async function holdRequests(context, route) {
  let release;
  const released = new Promise((resolve) => {
    release = resolve;
  });
  await page.route(`**/api/${route}`, (held) => released.then(() => held.continue()));
  context.after(() => {
    release();
    return page.unrouteAll({ behavior: "wait" });
  });
  return release;
}

async function assertAccessible(name, options = {}) {
  if (await page.evaluate("typeof axe === 'undefined'")) {
    await page.evaluate(axe);
  }
  // The further rows of a table repeat the markup of the first ones, and are slow to check.
  const scope = { exclude: ["tbody tr:nth-child(n+4)", ".items:not(.labelled)"] };
  const { violations } = await page.evaluate((it) => globalThis.axe.run(...it), [scope, options]);
  const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
  const findings = serious.map(({ id, nodes }) => `${id}: ${nodes.map((it) => it.html).join(" ")}`);
  assert.deepEqual(findings, [], name);
}

/** Checks the page with axe and takes screenshots: light, dark, and at the width of a phone. */
export async function checkAndCapture(name) {
  const capture = (form) => page.screenshot({ path: `${pictures}/${name}-${form}.png` });
  assert.equal(await page.locator("img").count(), 0, "a user's text was rendered as markup");
  await assertAccessible(`${name}, light`);
  await capture("light");
  await page.emulateMedia({ colorScheme: "dark" });
  // Only the colours differ between the two schemes.
  await assertAccessible(`${name}, dark`, { runOnly: ["color-contrast", "link-in-text-block"] });
  await capture("dark");
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(NARROW);
  await page.waitForFunction((width) => document.body.scrollWidth <= width, NARROW.width);
  await page.screenshot({ path: `${pictures}/${name}-narrow.png`, fullPage: true });
  await page.setViewportSize(WIDE);
}
