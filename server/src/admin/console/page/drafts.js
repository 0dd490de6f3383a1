// Keeps what a user has typed outside the forms, so that it returns after an error or a new login
// has removed its form from the page.

import { currentUser } from "./api.js";
import { useState } from "./preact.js";

const drafts = new Map();

/** A hook like `useState` for the current user's draft `name`, which is `null` if there is none. */
export function useDraft(name) {
  const key = JSON.stringify([currentUser()?.user, name]);
  const [, redraw] = useState(null);
  const setDraft = (draft) => {
    if (draft === null) {
      drafts.delete(key);
    } else {
      drafts.set(key, draft);
    }
    redraw({});
  };
  return [drafts.get(key) ?? null, setDraft];
}

export const discardDrafts = () => drafts.clear();

/** Makes the browser ask before a reload or a closed tab discards a draft. */
export function guardDrafts() {
  addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());
}
