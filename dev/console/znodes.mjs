// Tests of the login, and of the pages for znodes, sessions and servers.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  button,
  checkAndCapture,
  HOSTILE,
  importTree,
  logIn,
  open,
  page,
  pinfold,
  submitLogin,
  waitForText,
} from "./harness.mjs";

const DATA = '{"colour":"red","id":12345678901234567890,"2":[1.0,1e400],"1":{}}';

export function znodeTests() {
  before(() => {
    pinfold("create", "/app", DATA);
    pinfold("create", `/app/${HOSTILE}`, HOSTILE);
    pinfold("create", "/app/100%?", "one\r\ntwo");
    importTree("/many", [[""], ...Array.from({ length: 600 }, (_, i) => [`/n${1000 + i}`])]);
  });

  test("data is shown as text, exact JSON and hex, with markup escaped", async () => {
    await open("tree/app");
    await logIn();
    await waitForText(DATA);
    await page.getByRole("radio", { name: "JSON" }).check();
    await waitForText('"colour": "red",');
    assert.equal((await page.innerText("pre")).replace(/\s/g, ""), DATA);
    await page.getByRole("radio", { name: "hex" }).check();
    await waitForText("000000  7b 22 63 6f");
    await page.getByRole("link", { name: HOSTILE }).click();
    await page.getByRole("heading", { name: `/app/${HOSTILE}` }).waitFor();
    assert.equal(await page.locator("img").count(), 0);
  });

  test("the tree supports keyboard navigation and paginates long child lists", async () => {
    await open("tree/");
    await button("Children of /many").press("Enter");
    await waitForText("n1000");
    assert.equal(await page.getByText("n1599").count(), 0);
    await button("More (600 total)").press("Enter");
    await waitForText("n1599");
  });

  test("a wrong password is rejected, and the page says who can log in", async () => {
    await open("tree/app");
    await button("Log out").click();
    await submitLogin("admin:wrong");
    await page.getByRole("alert").getByText("The password is wrong").waitFor();
    assert.equal(await button("Log out").count(), 0);
    await waitForText("An administrator can read and change");
    assert.doesNotMatch(await page.innerText("main"), /colour/);
    await checkAndCapture("login");
  });

  test("the editor opens with the data and never overwrites another change", async () => {
    await open("tree/app");
    await logIn();
    await page.getByText("Edit", { exact: true }).click();
    const editor = page.getByLabel("New data");
    assert.equal(await editor.inputValue(), DATA);
    await editor.fill("stale");
    pinfold("set", "/app", "changed elsewhere");
    await waitForText("The znode has changed since you began to edit it.");
    assert.ok(await button("Set").isDisabled());
    await checkAndCapture("znode");
    await button("Discard edits").click();
    await editor.fill("changed here");
    await button("Set").click();
    await page.getByLabel("Data", { exact: true }).getByText("changed here").waitFor();
    assert.equal(pinfold("get", "/app"), "changed here");

    await page.getByRole("link", { name: "100%?" }).click();
    await page.getByRole("heading", { name: "/app/100%?" }).waitFor();
    await page.getByText("Edit", { exact: true }).click();
    await waitForText("The data cannot be edited here");
    await button("Log out").click();
    await page.getByText("Edit", { exact: true }).waitFor({ state: "detached" });
  });

  test("sessions, servers and charts are shown", async () => {
    await open("sessions");
    await logIn();
    await page.getByRole("cell", { name: "127.0.0.1" }).first().waitFor();
    assert.doesNotMatch(await page.innerText("tbody"), /[A-Z]{4}|\d{4} ms/);
    await checkAndCapture("sessions");
    await open("servers");
    await waitForText("This is a standalone server.");
    await waitForText(/^[\d.,]+ [KM]iB$/);
    assert.doesNotMatch(await page.innerText("main"), /\d\d,\d{3} B/);
    await checkAndCapture("servers");
    await open("charts");
    // A chart needs two samples, which are taken ten seconds apart.
    await page.getByRole("img", { name: "Requests, last hour", exact: true }).waitFor();
    await checkAndCapture("charts");
  });
}
