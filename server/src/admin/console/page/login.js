// The login form, and the explanation of who can log in.

import { currentUser, get, logIn, logOut, useLive } from "./api.js";
import { discardDrafts } from "./drafts.js";
import { html, useRef } from "./preact.js";
import { useBusy } from "./presses.js";

const COMMAND = "pinfold acl / auth::cdrwa,world:anyone:cdrw --auth digest:admin:PASSWORD";

/** Calls `onChange` after a login or logout, with the error if the login failed. */
export function Login({ onChange }) {
  const field = useRef(null);
  const [isBusy, runAlone] = useBusy();
  const user = currentUser();
  if (user) {
    const onLogOut = () => {
      logOut();
      discardDrafts();
      onChange();
    };
    return html`<div class="login">
      <span>Logged in as <strong>${user.user}</strong>${user.may_write ? "" : " (read only)"}</span>
      <button onClick=${onLogOut}>Log out</button>
    </div>`;
  }
  const onLogIn = (event, credentials) => {
    event.preventDefault();
    void runAlone(async () => onChange(await logIn(credentials).catch((error) => error)));
  };
  const certificate = html`<button
    type="button"
    aria-disabled=${isBusy}
    onClick=${(event) => onLogIn(event, null)}
  >Use certificate</button>`;
  return html`<form class="login" onSubmit=${(event) => onLogIn(event, field.current.value)}>
    <input
      ref=${field}
      type="password"
      aria-label="USER:PASSWORD"
      placeholder="USER:PASSWORD"
      autocomplete="off"
      required
    />
    <button aria-disabled=${isBusy}>Log in</button>
    ${location.protocol === "https:" && certificate}
  </form>`;
}

/** Tells a user who may not write why the buttons that would `what` are disabled. */
export function LoginHint({ what }) {
  const hint = html`<p class="quiet">The ACLs do not allow you to ${what}.</p>`;
  return currentUser()?.may_write ? null : hint;
}

const FirstAdministrator = () => html`<section class="card prose">
  <h2>This server has no administrator</h2>
  <p>Create one with this command. Replace <code>PASSWORD</code> with a password of your own.</p>
  <pre tabindex="0">${COMMAND}</pre>
  <p>Then enter <code>admin:PASSWORD</code> at the top of this page.</p>
  <p class="quiet">
    If the server is not at <code>127.0.0.1:2181</code>, set <code>PINFOLD_HOSTS</code> to its
    address first.
  </p>
</section>`;

const WhoCanLogIn = () => html`<section class="card prose">
  <p>Enter <code>USER:PASSWORD</code> at the top of this page.</p>
  <h2>In development</h2>
  <p>Open the address that <code>pinfold work --dev</code> logs when it starts. It logs you in.</p>
  <h2>Administrators</h2>
  <p>
    An administrator can read and change znodes and jobs, as far as their ACLs allow. The super
    user is an administrator, and so is a user to whom the ACL of <code>/</code> grants all
    permissions by name.
  </p>
  <h2>Teams</h2>
  <p>
    If the server has the setting <code>pinfold.consoleTeamLogin=true</code>, you can log in with
    the user and password of your clients. Their ACLs decide what you see and change. Sessions and
    servers stay with administrators.
  </p>
</section>`;

/** Takes the place of every view until the user has logged in. */
export function LoginPage() {
  const { value, error } = useLive((signal) => get("", {}, signal), []);
  if (value?.has_administrator === false) {
    return html`<${FirstAdministrator} />`;
  }
  return value || error ? html`<${WhoCanLogIn} />` : null;
}
