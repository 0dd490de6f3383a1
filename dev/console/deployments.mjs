// Tests the console behind a proxy, on a follower, and with a certificate as the login.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { test } from "node:test";
import {
  ADMIN,
  button,
  consoleUrl,
  fetchApi,
  freePorts,
  logIn,
  page,
  pinfold,
  scratch,
  serve,
  startServer,
  submitLogin,
  superUser,
  useOwnPage,
  waitForText,
} from "./harness.mjs";
import { countChildren, failed, importQueue, times } from "./queues.mjs";

const FAILURES = times(120, failed("charge", "Error: declined"));

/** Retries the `FAILURES` of the queue `root` and edits that znode, in the console at `url`. */
async function repairQueue(url, root, hosts = []) {
  await page.goto(`${url}#board${root}`);
  await button("Retry 120 failed jobs of charge with Error").click();
  await button("Confirm").click();
  await waitForText("120 jobs were retried.");
  await button("Close").click();
  await page.getByLabel("120 waiting of charge").waitFor();
  assert.equal(countChildren(`${root}/dead`, ...hosts), 0);

  await page.goto(`${url}#tree${root}`);
  await page.getByText("Edit", { exact: true }).click();
  await page.getByLabel("New data").fill("repaired");
  await button("Set").click();
  await page.getByLabel("Data", { exact: true }).getByText("repaired").waitFor();
  assert.equal(pinfold("get", root, ...hosts), "repaired");
}

/**
 * Starts a proxy that strips a path prefix and adds no header, and returns its URL. If `basic` is
 * given, the proxy requires that `USER:PASSWORD` by HTTP's Basic scheme.
 */
async function startProxy(context, basic = undefined) {
  const proxy = createServer((incoming, outgoing) => {
    if (basic && incoming.headers.authorization !== `Basic ${btoa(basic)}`) {
      outgoing.writeHead(401, { "WWW-Authenticate": 'Basic realm="staff"' }).end();
      return;
    }
    const [, path] = /^\/tools\/pinfold(\/.*)/.exec(incoming.url) ?? [];
    if (path === undefined) {
      outgoing.writeHead(404).end();
      return;
    }
    const options = { method: incoming.method, headers: incoming.headers };
    const relay = (reply) => reply.pipe(outgoing.writeHead(reply.statusCode, reply.headers));
    incoming.pipe(request(new URL(path, consoleUrl), options, relay));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  context.after(() => proxy.close().closeAllConnections());
  return `http://127.0.0.1:${proxy.address().port}/tools/pinfold`;
}

/** Starts an ensemble of two servers, and returns its leader and its follower. */
async function startEnsemble(context) {
  const ports = await freePorts(6);
  const members = [1, 2].map((id) => {
    const [peer, election, client] = ports.splice(0, 3);
    return `server.${id}=127.0.0.1:${peer}:${election};127.0.0.1:${client}`;
  });
  const starts = [1, 2].map((id) => {
    const directory = scratch(`member-${id}`);
    mkdirSync(directory);
    writeFileSync(`${directory}/myid`, `${id}\n`);
    writeFileSync(`${directory}.cfg`, [`dataDir=${directory}`, ...members].join("\n"));
    return serve(["--config", `${directory}.cfg`, superUser(ADMIN)]);
  });
  const servers = await Promise.all(starts);
  for (const { child, hosts } of servers) {
    context.after(() => child.kill("SIGKILL"));
    // A server accepts a session only once the ensemble has a leader.
    pinfold("ls", "/", "--hosts", hosts);
  }
  const { mode } = await (await fetchApi("ensemble", servers[0].url)).json();
  return mode === "leader" ? servers : servers.reverse();
}

/** Creates a self-signed certificate, and returns the files of it, its key, and both together. */
function issue(name) {
  const [cert, key, both] = ["cert", "key", "both"].map((it) => scratch(`${name}-${it}.pem`));
  const kind = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
  const extensions = ["subjectAltName=IP:127.0.0.1", "basicConstraints=CA:FALSE"];
  const subject = ["-subj", `/CN=${name}`, ...extensions.flatMap((it) => ["-addext", it])];
  execFileSync("openssl", ["req", ...kind, ...subject, "-keyout", key, "-out", cert], {
    stdio: "pipe",
  });
  writeFileSync(both, Buffer.concat([readFileSync(key), readFileSync(cert)]));
  return { cert, key, both };
}

export function deploymentTests() {
  test("a proxy with a path prefix serves the console, and only after a login", async (t) => {
    await useOwnPage(t);
    const prefix = await startProxy(t);
    for (const [path, root] of [
      ["console", "/proxied"],
      ["console/", "/proxied-again"],
    ]) {
      const url = `${prefix}/${path}`;
      importQueue(root, FAILURES);
      assert.equal((await fetch(`${prefix}/console/api/znode?path=${root}`)).status, 401);
      await page.goto(`${url}#?${new URLSearchParams({ login: ADMIN })}`);
      await button("Log out").waitFor();
      assert.ok(page.url().startsWith(url) && !page.url().includes("login"), page.url());
      assert.ok(await page.evaluate("document.styleSheets[0].cssRules.length"), "no style sheet");
      await page.reload();
      await repairQueue(url, root);
      await button("Log out").click();
    }
  });

  test("the login works behind a proxy that has a password of its own", async (t) => {
    await useOwnPage(t, { httpCredentials: { username: "staff", password: "door" } });
    await page.goto(`${await startProxy(t, "staff:door")}/console#servers`);
    await submitLogin("admin:wrong");
    await waitForText("The password is wrong");
    await submitLogin(ADMIN);
    await button("Log out").waitFor();
    await waitForText("standalone");
  });

  test("a follower shows the effect of each change at once", async (t) => {
    await useOwnPage(t);
    const [leader, follower] = await startEnsemble(t);
    importQueue("/jobs", FAILURES, follower.hosts);
    await page.goto(`${follower.url}#servers`);
    await logIn();
    await waitForText("follower");
    await repairQueue(follower.url, "/jobs", ["--hosts", leader.hosts]);

    leader.child.kill("SIGKILL");
    await page.getByLabel("New data").fill("without a majority");
    await button("Set").click();
    await page
      .getByRole("alert")
      .getByText(/not accepting writes|is unknown/)
      .waitFor();
    assert.equal(await page.getByLabel("New data").inputValue(), "without a majority");
  });

  test("a certificate logs a team in, and a browser without one is told so", async (t) => {
    const [own, team] = [issue("server"), issue("shop")];
    const server = await startServer("certified", [
      "-Dadmin.forceHttps=true",
      "-Dpinfold.consoleTeamLogin=true",
      "-Dclient.portUnification=true",
      `-Dssl.keyStore.location=${own.both}`,
      `-Dssl.trustStore.location=${team.cert}`,
      `-Dssl.quorum.keyStore.location=${own.both}`,
      `-Dssl.quorum.trustStore.location=${own.cert}`,
    ]);
    t.after(() => server.child.kill());
    const hosts = ["--hosts", server.hosts];
    importQueue("/shop", FAILURES, server.hosts);
    pinfold("acl", "-R", "/shop", "x509:CN=shop:cdrwa,world:anyone:r", ...hosts);
    const url = server.url.replace("http:", "https:");

    await t.test("without a certificate", async (context) => {
      await useOwnPage(context, { ignoreHTTPSErrors: true });
      await page.goto(url);
      await button("Use certificate").click();
      await waitForText("The browser sent no certificate");
    });
    await t.test("with the team's certificate", async (context) => {
      const { origin } = new URL(url);
      const clientCertificates = [{ origin, certPath: team.cert, keyPath: team.key }];
      await useOwnPage(context, { ignoreHTTPSErrors: true, clientCertificates });
      await page.goto(url);
      await button("Use certificate").click();
      await waitForText("Logged in as CN=shop");
      await repairQueue(url, "/shop", hosts);
    });
  });
}
