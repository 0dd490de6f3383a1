// The forms that set, create and delete znodes.

import { bytes, child, encoded, reloadAll, send, write } from "./api.js";
import { useDraft } from "./drafts.js";
import { html, useState } from "./preact.js";
import { useBusy } from "./presses.js";

/** Returns a znode's data as text, or `null` if a text area could not hold it unchanged. */
function editableText({ data, stat }) {
  const stored = bytes(data);
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(stored);
    // A text area turns each carriage return into a line feed.
    return stored.length === stat.data_length && !/[\r\0]/.test(text) ? text : null;
  } catch {
    return null;
  }
}

/** A hook that returns the drafts of a znode's data and of its new child, with their setters. */
function useDrafts(path) {
  const [data, setData] = useDraft(`data of ${path}`);
  const [newChild, setChild] = useDraft(`child of ${path}`);
  const discardAll = () => {
    setData(null);
    setChild(null);
  };
  return { data, setData, newChild, setChild, discardAll };
}

function DataForm({ znode, draft, setDraft, isBusy, submit }) {
  const { path, stat } = znode;
  const text = draft?.text ?? editableText(znode);
  if (text === null) {
    return html`<p class="quiet">
      The data cannot be edited here, because it is binary, too long or has carriage returns. Use
      ${" "}<code>pinfold set</code>.
    </p>`;
  }
  // A draft keeps the zxid that it was based on, so **Set** cannot overwrite a later change.
  const mzxid = draft?.mzxid ?? stat.mzxid;
  const isStale = mzxid !== stat.mzxid && !isBusy;
  const onInput = (event) => setDraft({ text: event.target.value, mzxid });
  const onSubmit = submit(async () => {
    await write([{ op: "set", path, data: encoded(text), version: stat.version }]);
    setDraft(null);
    return "The data was set.";
  });
  const warning = html`<p role="alert">
    The znode has changed since you began to edit it. Its current data is shown above.
  </p>`;
  const overwrite = html`<button type="button" class="danger" onClick=${onSubmit}>
    Overwrite
  </button>${" "}`;
  const discard = () => setDraft(null);
  return html`<form onSubmit=${onSubmit}>
    <label>
      New data <textarea rows="6" value=${text} readonly=${isBusy} onInput=${onInput}></textarea>
    </label>
    <div>${isStale && warning}</div>
    <button disabled=${!draft || isStale} aria-disabled=${isBusy}>Set</button>${" "}
    <span>${isStale && overwrite}</span>
    <button type="button" disabled=${!draft} onClick=${discard}>Discard edits</button>
  </form>`;
}

function ChildForm({ path, draft, setDraft, isBusy, submit }) {
  const { name, data } = { name: "", data: "", ...draft };
  const edit = (field) => (event) => {
    const edited = { name, data, [field]: event.target.value };
    setDraft(edited.name || edited.data ? edited : null);
  };
  const onSubmit = submit(async () => {
    await write([{ op: "create", path: child(path, name), data: encoded(data) }]);
    setDraft(null);
    return `${child(path, name)} was created.`;
  });
  return html`<form onSubmit=${onSubmit}>
    <p><label>
      Child name <input required value=${name} readonly=${isBusy} onInput=${edit("name")} />
    </label></p>
    <label>
      Child data
      <textarea rows="2" value=${data} readonly=${isBusy} onInput=${edit("data")}></textarea>
    </label>
    <button aria-disabled=${isBusy}>Create</button>
  </form>`;
}

/** Shows the drafts of a znode that has been deleted, or that the user may no longer edit. */
export function UnsavedDrafts({ path }) {
  const { data, newChild, discardAll } = useDrafts(path);
  if (!data && !newChild) {
    return null;
  }
  const field = (label, text, rows) =>
    html`<label>${label} <textarea rows=${rows} value=${text} readonly></textarea></label>`;
  return html`<section class="card" aria-label="Unsaved edits">
    <h2>Unsaved edits of ${path}</h2>
    <p>The znode cannot be edited now. Copy what you need before you discard the edits.</p>
    ${data && field("New data", data.text, 6)}
    ${newChild && [field("Child name", newChild.name, 1), field("Child data", newChild.data, 2)]}
    <button onClick=${discardAll}>Discard edits</button>
  </section>`;
}

/** Calls `onDeleted` before the page finds the deleted znode missing. */
export function Editor({ znode, onDeleted }) {
  const { path, stat } = znode;
  const { data, setData, newChild, setChild, discardAll } = useDrafts(path);
  const [isOpen, setOpen] = useState(Boolean(data ?? newChild));
  const [{ success, failure }, setOutcome] = useState({});
  const [isBusy, runAlone] = useBusy();
  /** Returns a form's handler that calls `change`, and shows its text or its error. */
  const submit = (change) => (event) => {
    event.preventDefault();
    void runAlone(async () => {
      setOutcome({});
      try {
        setOutcome({ success: await change() });
      } catch (error) {
        setOutcome({ failure: error.message });
      }
    });
  };
  const onDelete = submit(async () => {
    await send("write", [{ op: "delete", path, version: stat.version }]);
    discardAll();
    onDeleted();
    void reloadAll();
  });
  return html`<details open=${isOpen} onToggle=${(event) => setOpen(event.target.open)}>
    <summary>Edit</summary>
    <${DataForm} draft=${data} setDraft=${setData} ...${{ znode, isBusy, submit }} />
    <${ChildForm} draft=${newChild} setDraft=${setChild} ...${{ path, isBusy, submit }} />
    <form class="row" onSubmit=${onDelete}>
      <label><input type="checkbox" required /> Confirm deletion of ${path}</label>
      <button class="danger" aria-disabled=${isBusy}>Delete</button>
    </form>
    <div class="outcome">
      <div role="status">${success && html`<p class="notice done">${success}</p>`}</div>
      <div>${failure && html`<p class="notice failed" role="alert">${failure}</p>`}</div>
    </div>
  </details>`;
}
