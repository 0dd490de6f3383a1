// The login form, and the explanation of who can log in.

import { currentUser, link, logIn, logOut } from "./api.js";
import { html, useRef, useState } from "./preact.js";

const COMMAND = "printf 'admin:PASSWORD' | openssl sha1 -binary | base64";

/** Calls `onChange` after a login or logout, with the error if the login failed. */
export function Login({ onChange }) {
  const field = useRef(null);
  const [isBusy, setBusy] = useState(false);
  const user = currentUser();
  if (user) {
    const onLogOut = () => {
      logOut();
      onChange();
    };
    return html`<div class="login">
      <span>Logged in as <strong>${user.user}</strong>${user.may_write ? "" : " (read only)"}</span>
      <button onClick=${onLogOut}>Log out</button>
    </div>`;
  }
  const onLogIn = async (event, credentials) => {
    event.preventDefault();
    setBusy(true);
    const failure = await logIn(credentials).catch((error) => error);
    setBusy(false);
    onChange(failure);
  };
  const certificate = html`<button
    type="button"
    disabled=${isBusy}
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
    <button disabled=${isBusy}>Log in</button>
    ${location.protocol === "https:" && certificate}
  </form>`;
}

export const helpLink = () => html`<a href=${link("login")}>Who can log in?</a>`;

/** Tells a user who may not write how to become able to `what`. */
export function LoginHint({ what }) {
  const user = currentUser();
  const text = user?.is_team ? `The ACLs do not allow you to ${what}.` : `Log in to ${what}.`;
  return user?.may_write ? null : html`<p class="quiet">${text} ${helpLink()}</p>`;
}

export function LoginHelp() {
  return html`<section class="card prose">
    <h2>In development</h2>
    <p>
      <code>pinfold work --dev</code> logs <code>admin:PASSWORD</code> beside the console's address
      when it starts. Enter all of that text at the top of this page.
    </p>
    <h2>Administrators</h2>
    <p>
      An administrator can change znodes and jobs, as far as their ACLs allow. The super user is an
      administrator, and so is a user to whom the ACL of <code>/</code> grants all permissions by
      name. A new server has neither. To create a super user named <code>admin</code>:
    </p>
    <ol>
      <li>Compute the hash of a password: <pre tabindex="0">${COMMAND}</pre></li>
      <li>
        Add this line to each server's zoo.cfg, or pass it to <code>pinfold serve</code> with${" "}
        <code>-D</code>, and restart the server:
        <pre tabindex="0">DigestAuthenticationProvider.superDigest=admin:HASH</pre>
      </li>
      <li>Enter <code>admin:PASSWORD</code> at the top of this page.</li>
    </ol>
    <h2>Teams</h2>
    <p>
      If the server has the setting <code>pinfold.consoleTeamLogin=true</code>, you can log in with
      the user and password of your clients. Their ACLs decide what you see and change. Sessions and
      servers stay with administrators.
    </p>
    <p>
      Without that setting, you can only log in on the server's own machine, and only to read.
    </p>
    <h2>Logging out</h2>
    <p>Only this tab's memory holds the password. Reloading or closing the tab logs you out.</p>
  </section>`;
}
