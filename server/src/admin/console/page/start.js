// The page at which the console opens: the jobs if there are any queues, and otherwise the znodes.

import { get } from "./api.js";
import { html, useEffect, useState } from "./preact.js";
import { queueLink } from "./tasks/place.js";
import { Tree } from "./tree.js";

/** Keeps the address if it shows the znodes, because a login can reveal queues. */
export function Start(at) {
  const [hasNoQueues, setHasNoQueues] = useState(false);
  useEffect(() => {
    const control = new AbortController();
    const decide = (queues) =>
      queues.length === 0
        ? setHasNoQueues(true)
        : location.replace(queueLink(queues.length === 1 ? queues[0].summary.path : ""));
    // The znodes explain an error, such as a missing login.
    get("queues", {}, control.signal).then(
      ({ queues }) => decide(queues),
      () => decide([]),
    );
    return () => control.abort();
  }, []);
  return hasNoQueues ? html`<h1>Znodes</h1><div><${Tree} ...${at} /></div>` : null;
}
