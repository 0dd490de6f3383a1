// The page at which the console opens: the jobs if there are any queues, the first steps if the
// server is empty, and otherwise the znodes.

import { get, link, useLive } from "./api.js";
import { html, useEffect, useState } from "./preact.js";
import { queueLink } from "./tasks/place.js";
import { Tree } from "./tree.js";

/** Resolves to `true` if the server has only the znodes with which it started. */
async function isServerEmpty(signal) {
  const { children } = await get("children", { path: "/" }, signal);
  return children.every(({ name }) => name === "zookeeper");
}

/** Says what to do on an empty server, and calls `onData` once it is no longer empty. */
function FirstSteps({ onData }) {
  useLive(async (signal) => {
    if (!(await isServerEmpty(signal))) {
      onData();
    }
  }, []);
  return html`<h1>This server is empty</h1>
    <section class="card prose">
      <p>To get started, submit a job, and run a worker that returns its input:</p>
      <pre tabindex="0">${"pinfold queue submit /jobs hello\npinfold queue work /jobs -- cat"}</pre>
      <p>Or run the tasks of your own application:</p>
      <pre tabindex="0">pinfold work tasks:app</pre>
      <p>Or create a <a href=${link("tree")}>znode</a>:</p>
      <pre tabindex="0">pinfold create /greeting hello</pre>
      <p class="quiet">
        If the server is not at <code>127.0.0.1:2181</code>, set <code>PINFOLD_HOSTS</code> to its
        address first. This page then shows the queue or the znode.
      </p>
    </section>`;
}

/** Keeps the address unless it shows the jobs, because a login can reveal queues. */
export function Start(at) {
  const [view, setView] = useState("undecided");
  useEffect(() => {
    if (view !== "undecided") {
      return;
    }
    const control = new AbortController();
    const decide = async () => {
      const isEmpty = await isServerEmpty(control.signal).catch(() => false);
      const { queues } = await get("queues", {}, control.signal);
      if (queues.length > 0) {
        at.redirect(queueLink(queues.length === 1 ? queues[0].summary.path : ""));
      } else {
        setView(isEmpty ? "empty" : "znodes");
      }
    };
    // The znodes explain an error, such as an outage.
    decide().catch(() => setView("znodes"));
    return () => control.abort();
  }, [view, at.hash]);
  if (view === "empty") {
    return html`<${FirstSteps} onData=${() => setView("undecided")} />`;
  }
  return view === "znodes" ? html`<h1>Znodes</h1><div><${Tree} ...${at} /></div>` : null;
}
