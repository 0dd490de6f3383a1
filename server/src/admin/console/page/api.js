// The client for the console's JSON API. Requests carry the logged-in user's credentials.

import { useEffect, useState } from "./preact.js";

const POLL_MS = 2000;
const MAX_POLL_MS = 30_000;
/** How long a change waits for the page to show its effect. */
const MAX_RELOAD_MS = 1000;
/** How long any request may take. The server gives up on a change after 15 s, and says so. */
const MAX_REQUEST_MS = 20_000;
/** Consoles under different path prefixes share one `sessionStorage`. */
const STORAGE_KEY = `login ${import.meta.url}`;
/** The header that carries the login. A proxy may need `Authorization` for a login of its own. */
const LOGIN_HEADER = "X-Pinfold-Authorization";

// A password that the user enters is only kept in memory, so it is gone after a reload.
let authorization = null;
let user = null;
/** The functions that make each `useLive` hook load its value at once. */
const reloads = new Set();

/** Returns the `user` name and the flags `may_write` and `is_team` of the login, or `null`. */
export const currentUser = () => user;

/** Resolves to the user, or to `null` if the server refuses the request. */
const identify = (query, options) =>
  request(`identity?${new URLSearchParams(query)}`, options).catch((error) => {
    if (error.status !== 401 && error.status !== 403) {
      throw error;
    }
    return null;
  });

/**
 * Logs in with `USER:PASSWORD`, or with the browser's certificate if `credentials` is `null`.
 * Rejects unless the server recognizes the identity.
 */
export async function logIn(credentials) {
  if (credentials !== null && !/^\P{Cc}*:\P{Cc}*$/u.test(credentials)) {
    throw new Error("Enter the user and the password as USER:PASSWORD.");
  }
  // A header holds one byte for each character, so the credentials are encoded as UTF-8 first.
  const encoded = String.fromCharCode(...new TextEncoder().encode(credentials ?? ""));
  const headers = { [LOGIN_HEADER]: credentials === null ? "x509" : `digest ${encoded}` };
  const identity = await identify({}, { headers });
  if (!identity) {
    const reason =
      credentials === null ? "The browser sent no certificate" : "The password is wrong";
    throw new Error(`${reason}, or this user has no access to the console.`);
  }
  logOut();
  [authorization, user] = [headers[LOGIN_HEADER], identity];
}

/** Calls `use` with `sessionStorage`. A browser that blocks cookies also blocks that storage. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

/** Returns the credentials that the address has given this tab, or `null`. */
export const storedLogin = () => withStorage((storage) => storage.getItem(STORAGE_KEY));

/** Logs in with credentials from the address, and keeps them so that a reload works. */
export async function logInAndStore(credentials) {
  withStorage((storage) => storage.removeItem(STORAGE_KEY));
  await logIn(credentials);
  withStorage((storage) => storage.setItem(STORAGE_KEY, credentials));
}

/**
 * Logs out and resolves to `false` if the server no longer accepts the login. Otherwise, makes a
 * team's `may_write` apply to the znode or queue at `path`, or to any if that is empty.
 */
export async function checkLogin(path, signal) {
  const asked = user;
  const forPath = asked.is_team && path ? await identify({ path }, { signal }) : undefined;
  const identity = forPath ?? (await identify({}, { signal }));
  if (asked !== user) {
    return true;
  }
  if (!identity) {
    logOut();
    return false;
  }
  asked.may_write = forPath !== null && identity.may_write;
  return true;
}

export function logOut() {
  [authorization, user] = [null, null];
  withStorage((storage) => storage.removeItem(STORAGE_KEY));
}

/** Sends a request. If the server rejects it, the error has the HTTP `status`. */
async function request(path, { signal, ...options } = {}) {
  const headers = authorization === null ? {} : { [LOGIN_HEADER]: authorization };
  const url = new URL(`api/${path}`, import.meta.url);
  const timeout = AbortSignal.timeout(MAX_REQUEST_MS);
  const unanswered = () => {
    const reason = timeout.aborted ? "does not answer" : "cannot be reached";
    throw new Error(`The server ${reason}.`);
  };
  const limited = signal ? AbortSignal.any([signal, timeout]) : timeout;
  const reply = await fetch(url, { headers, ...options, signal: limited }).catch(unanswered);
  if (!reply.ok) {
    const { error = `The server returned HTTP ${reply.status}.` } = await reply
      .json()
      .catch(() => ({}));
    throw Object.assign(new Error(error), { status: reply.status });
  }
  return reply.json().catch(unanswered);
}

/** Returns `true` if the server has understood a request and refused it. */
export const isRefusal = (error) => error.status < 500;

export const get = (name, query = {}, signal = undefined) =>
  request(`${name}?${new URLSearchParams(query)}`, { signal });

export const send = (name, body) =>
  request(name, { method: "POST", body: JSON.stringify(body) }).catch((error) => {
    if (error.status === undefined) {
      error.message += " The change may or may not have been applied.";
    }
    throw error;
  });

export const reloadAll = () => Promise.all([...reloads].map((reload) => reload()));

/** Sends a change, and then reloads everything that the page shows. */
export async function post(name, body) {
  const reload = () =>
    Promise.race([reloadAll(), new Promise((wake) => setTimeout(wake, MAX_RELOAD_MS))]);
  const response = await send(name, body).catch(async (error) => {
    // If the server is silent, a reload would only restart the time limits of the pending reads.
    if (error.status !== undefined) {
      await reload();
    }
    throw error;
  });
  await reload();
  return response;
}

/** Applies a list of changes atomically. */
export const write = (changes) => post("write", changes);

export const bytes = (base64) => Uint8Array.from(atob(base64 ?? ""), (char) => char.charCodeAt(0));

const base64 = (value) => btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join(""));

export const text = (value) => new TextDecoder().decode(value);

export const encoded = (value) => base64(new TextEncoder().encode(value));

export const child = (parent, name) => (parent === "/" ? `/${name}` : `${parent}/${name}`);

/** Returns the URL fragment that shows `path` in the given view. */
export const link = (view, path = "") =>
  `#${view}${encodeURI(path).replace(/[#?]/g, encodeURIComponent)}`;

/**
 * A hook that polls `load` while the page is visible and returns its latest `value` or `error`, and
 * the time `loadedMs` of that value. `load` receives a signal that is aborted when its result is
 * not needed any more, and a function that shows a partial value until the first load is complete.
 */
export function useLive(load, inputs, { isOnce = false } = {}) {
  const [state, setState] = useState({});
  useEffect(() => {
    let timer;
    let current;
    let hasLoaded = false;
    const stop = () => {
      clearTimeout(timer);
      current?.abort();
    };
    const poll = async () => {
      stop();
      current = new AbortController();
      const { signal } = current;
      const began = performance.now();
      let slowMs = 0;
      if (!document.hidden) {
        const loaded = (value) => ({ value, loadedMs: Date.now() });
        const showPartial = (value) => hasLoaded || signal.aborted || setState(loaded(value));
        const next = await load(signal, showPartial).then(
          loaded,
          // The last value stays on the page unless the server has refused the request.
          (error) => (isRefusal(error) ? { error, value: undefined } : { error }),
        );
        if (signal.aborted) {
          return;
        }
        hasLoaded = true;
        setState((before) => ({ ...before, error: undefined, ...next }));
        if (!next.error && isOnce) {
          return;
        }
        // A slow query is repeated less often, so that an open page cannot keep the server busy.
        slowMs = next.error ? 0 : Math.min(10 * (performance.now() - began), MAX_POLL_MS);
      }
      timer = setTimeout(poll, Math.max(POLL_MS, slowMs));
    };
    void poll();
    if (!isOnce) {
      reloads.add(poll);
    }
    return () => {
      reloads.delete(poll);
      stop();
    };
  }, inputs);
  return state;
}

/** A hook like `useLive` that repeats `load` only until it has succeeded. */
export const useOnce = (load) => useLive(load, [], { isOnce: true });
