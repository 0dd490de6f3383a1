// Tests of the console as teams see it.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { before, test } from "node:test";
import {
  button,
  checkAndCapture,
  HOSTILE,
  open,
  page,
  pinfold,
  submitLogin,
  waitForText,
} from "./harness.mjs";

const [MAIL, SEARCH, VIEWER] = ["mail:one", "search:two", "viewer:three"];

const grant = (credentials, perms) => {
  const hash = createHash("sha1").update(credentials).digest("base64");
  return `digest:${credentials.split(":")[0]}:${hash}:${perms}`;
};

/** Runs `pinfold queue` as `team`, whose znodes the other entries of `acl` can access too. */
const queueAs = (team, acl, ...args) =>
  pinfold(
    "queue",
    ...args,
    "--auth",
    `digest:${team}`,
    "--default-acl",
    ["auth::cdrwa", ...acl].join(),
  );

async function logInAs(credentials, fragment) {
  await open(fragment);
  await page.reload();
  await page.getByRole("heading", { name: "Log in" }).waitFor();
  await submitLogin(credentials);
  await button("Log out").waitFor();
}

const pauseButton = (isDisabled) =>
  page.getByRole("button", { name: /^Pause( the)? queue/, disabled: isDisabled });

export function teamTests() {
  let failed;

  before(() => {
    const readers = [grant(VIEWER, "r")];
    failed = queueAs(MAIL, readers, "submit", "/team-mail", JSON.stringify({ args: [HOSTILE] }));
    queueAs(MAIL, readers, "cancel", "/team-mail", failed, "--reason", `reason ${HOSTILE}`);
    queueAs(SEARCH, [], "submit", "/team-search", "classified");
    queueAs(SEARCH, [grant(MAIL, "r")], "submit", "/team-shared", "shared");
  });

  test("a read-only user sees its team's jobs as text, and nothing else", async () => {
    await logInAs(VIEWER, "board");
    await waitForText("/team-mail");
    assert.doesNotMatch(await page.innerText("body"), /team-search|team-shared/);
    assert.doesNotMatch(await page.getByLabel("Views").innerText(), /Sessions|Servers|Last hour/);
    await checkAndCapture("team-queues");
    await open(`board/team-mail?job=${failed}`);
    await waitForText(`reason ${HOSTILE}`);
    await waitForText("The ACLs do not allow you");
    assert.equal(await page.locator("main button.danger:enabled").count(), 0);
    await checkAndCapture("team-job");
    await open("board/team-search");
    await waitForText("this user has no access to /team-search");
    await open("sessions");
    await waitForText("only administrators can see");
  });

  test("the buttons follow the ACL of the queue that is open", async () => {
    await logInAs(MAIL, "board/team-shared");
    await pauseButton(true).waitFor();
    await waitForText("(read only)");
    await open("board/team-mail");
    await pauseButton(false).click();
    await page
      .getByRole("button", { name: /^Resume/ })
      .first()
      .waitFor();
    assert.match(pinfold("ls", "/team-mail", "--auth", `digest:${MAIL}`), /^paused$/m);
  });
}
