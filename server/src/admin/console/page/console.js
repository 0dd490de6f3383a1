// The console's entry point, which renders the navigation, the login form and the selected view.

import { checkLogin, currentUser, link, logInAndStore, storedLogin, useLive } from "./api.js";
import { guardDrafts } from "./drafts.js";
import { keepFocus } from "./focus.js";
import { Holders } from "./holders/list.js";
import { Login, LoginPage } from "./login.js";
import { html, render, useEffect, useState } from "./preact.js";
import { ignoreRepeatedPresses } from "./presses.js";
import { Charts, Servers, Sessions } from "./servers.js";
import { Start } from "./start.js";
import { BulkDialog } from "./tasks/bulk.js";
import { Jobs } from "./tasks/queues.js";
import { Tree } from "./tree.js";

const MENU = {
  board: ["Jobs", Jobs],
  holders: ["Holders", Holders],
  tree: ["Znodes", Tree],
  sessions: ["Sessions", Sessions],
  servers: ["Servers", Servers],
  charts: ["Last hour", Charts],
};
/** The views that a team cannot open, because they describe the server and all of its clients. */
const SERVER_VIEWS = ["sessions", "servers", "charts"];
const VIEWS = { ...MENU, "": ["Console", Start] };
const LOGIN_VIEW = ["Log in", LoginPage];
const LOGIN_ENDED = "The server no longer accepts your login. Log in again.";

/** Parses the URL fragment, which has the form `#view/path?query`. The path may be empty. */
function parseRoute() {
  const { hash } = location;
  const [, view, path, query] = /^#?([^/?]*)([^?]*)(.*)$/.exec(hash);
  try {
    const known = Object.hasOwn(VIEWS, view) ? view : "tree";
    return { hash, view: known, path: decodeURIComponent(path), query: new URLSearchParams(query) };
  } catch {
    return { hash, view: "tree", path: "", query: new URLSearchParams() };
  }
}

/** Removes the parameter `login` from the address, and returns its value or `null`. */
function takeLogin() {
  const { view, path, query } = parseRoute();
  const credentials = query.get("login");
  if (credentials !== null) {
    query.delete("login");
    const rest = `${query}`;
    history.replaceState(null, "", link(view, path) + (rest && `?${rest}`));
  }
  return credentials;
}

function Page() {
  const [at, setAt] = useState(parseRoute());
  const [login, setLogin] = useState({ isPending: true });
  // A bulk action lives here, so that its report outlasts the view that has started it.
  const [bulk, onBulk] = useState(null);
  useEffect(() => {
    const follow = async (credentials) => {
      setAt(parseRoute());
      const failure = credentials && (await logInAndStore(credentials).catch((error) => error));
      setLogin({ failure });
    };
    const onHashChange = () => void follow(takeLogin());
    void follow(takeLogin() ?? storedLogin());
    addEventListener("hashchange", onHashChange);
    return () => removeEventListener("hashchange", onHashChange);
  }, []);
  const user = currentUser();
  const [title, View] = user ? VIEWS[at.view] : LOGIN_VIEW;
  useEffect(() => {
    document.title = `${title} - Pinfold`;
  }, [title]);
  const watchLogin = async (signal) => {
    if (user && !(await checkLogin(at.path, signal))) {
      setLogin({ failure: new Error(LOGIN_ENDED) });
    }
  };
  useLive(watchLogin, [at.path, user]);
  if (login.isPending) {
    return null;
  }
  const menu = Object.entries(MENU).filter(([it]) => !(user?.is_team && SERVER_VIEWS.includes(it)));
  const items = menu.map(
    ([view, [name]]) => html`<li>
      <a href=${link(view)} aria-current=${view === at.view ? "page" : undefined}>${name}</a>
    </li>`,
  );
  const refusal = html`<p class="notice failed" role="alert">${login.failure?.message}</p>`;
  // A view redirects after a request, and must not undo a navigation that has happened since.
  const redirect = (target) => {
    if (location.hash === at.hash) {
      location.replace(target);
    }
  };
  const dialog = bulk && html`<${BulkDialog} key=${bulk} ...${{ bulk, onBulk }} />`;
  // The view's key makes it drop everything that it loaded for another user.
  return html`<header>
      <strong>Pinfold</strong>
      <nav aria-label="Views"><ul>${items}</ul></nav>
      <${Login} onChange=${(failure) => setLogin({ failure })} />
    </header>
    <main>
      ${login.failure && refusal} ${View !== Jobs && View !== Start && html`<h1>${title}</h1>`}
      <div><${View} key=${`${user?.user}`} ...${{ ...at, redirect, onBulk }} /></div>
    </main>
    <div>${dialog}</div>`;
}

ignoreRepeatedPresses();
keepFocus();
guardDrafts();
render(html`<${Page} />`, document.body);
