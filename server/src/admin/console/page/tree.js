// The tree view, which shows each znode's data, Stat, ACL and watcher count.

import { bytes, child, currentUser, get, link, text, useLive } from "./api.js";
import { Editor, UnsavedDrafts } from "./editor.js";
import { count, date, duration, plural, size } from "./format.js";
import { indent, jsonError } from "./json.js";
import { Loaded } from "./parts.js";
import { html, useEffect, useState } from "./preact.js";

const LETTERS = ["r", "w", "c", "d", "a"];
const FORMATS = ["text", "JSON", "hex"];
const QUEUE_ZNODES = ["assign", "master", "tasks", "workers"];

const owner = ({ session, container, ttl_ms: ttl } = {}) => {
  if (session) {
    return `session ${session}`;
  }
  return container ? "container" : ttl ? `TTL ${duration(ttl)}` : "";
};

/** Formats a hex dump with the offset, hex digits and ASCII text of 16 bytes per line. */
function hex(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const part = [...data.subarray(at, at + 16)];
    const digits = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "."));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

function format(data, form) {
  if (form === "hex") {
    return hex(data);
  }
  const plain = text(data);
  if (form === "text") {
    return plain;
  }
  const error = jsonError(plain);
  return error ? `The data is not valid JSON: ${error}` : indent(plain);
}

/** Renders one page of children after the name `after`, with a button to load the next page. */
function Children({ path, after, selected }) {
  const { value, error } = useLive(() => get("children", { path, after }), [path, after]);
  const [more, setMore] = useState(false);
  if (error && !value) {
    return html`<li role="alert">${error.message}</li>`;
  }
  const children = value?.children ?? [];
  const last = children.at(-1)?.name;
  const rest = more
    ? html`<${Children} path=${path} after=${last} selected=${selected} />`
    : html`<li><button onClick=${() => setMore(true)}>More (${value?.total} total)</button></li>`;
  return html`${children.map(
    (item) => html`<${Branch}
      key=${item.name}
      path=${child(path, item.name)}
      info=${item}
      selected=${selected}
    />`,
  )}
  ${value?.more && last !== undefined && rest}`;
}

/** Renders a znode in the tree. The selected znode and its ancestors start out expanded. */
function Branch({ path, info, selected }) {
  const isAncestor = path === "/" || selected === path || selected.startsWith(`${path}/`);
  const [isOpen, setOpen] = useState(isAncestor);
  const name = path === "/" ? "/" : info.name;
  const hasChildren = path === "/" || info.children > 0;
  const toggle = html`<button
    class="fold"
    aria-expanded=${isOpen}
    aria-label=${`Children of ${path}`}
    onClick=${() => setOpen(!isOpen)}
  >${isOpen ? "−" : "+"}</button>`;
  const below = html`<ul><${Children} path=${path} after="" selected=${selected} /></ul>`;
  return html`<li>
    ${hasChildren ? toggle : html`<span class="fold"></span>`}
    <a href=${link("tree", path)} aria-current=${path === selected ? "true" : undefined}>${name}</a>
    ${info?.owner?.session && html` <small>ephemeral</small>`}
    ${isOpen && hasChildren && below}
  </li>`;
}

function Details({ value, below, form, setForm, onDeleted }) {
  const { path, stat, acl, watchers } = value;
  const data = bytes(value.data);
  const names = (below?.children ?? []).map((item) => item.name);
  const isBoard = QUEUE_ZNODES.every((name) => names.includes(name));
  const choice = FORMATS.map(
    (item) => html`<label>
      <input type="radio" name="form" checked=${item === form} onChange=${() => setForm(item)} />
      ${" "}${item}
    </label>`,
  );
  const rows = {
    // The znodes with which a server starts have the time 0.
    Created: stat.ctime_ms ? `${date(stat.ctime_ms)} at zxid ${stat.czxid}` : "with the server",
    Modified: stat.mtime_ms ? `${date(stat.mtime_ms)} at zxid ${stat.mzxid}` : "never",
    Version: `${stat.version}; children ${stat.cversion}, ACL ${stat.aversion}`,
    Children: `${count(stat.num_children)}, last changed at zxid ${stat.pzxid}`,
    Owner: owner(value.owner ?? undefined) || "none",
    ...(watchers !== null && { "Watched by": `${plural(watchers, "client")} of this server` }),
  };
  const editor = html`<${Editor} key=${stat.czxid} znode=${value} onDeleted=${onDeleted} />`;
  return html`<section class="card" aria-label="Znode">
    <h2>${path}</h2>
    ${isBoard && html`<p><a href=${link("board", path)}>View jobs</a></p>`}
    <fieldset><legend>Data, ${size(stat.data_length)}</legend>${choice}</fieldset>
    <pre tabindex="0" aria-label="Data">${value.data === null ? "null" : format(data, form)}</pre>
    ${data.length < stat.data_length && html`<p>Only the first ${size(data.length)} are shown.</p>`}
    <dl>${Object.entries(rows).map(([name, cell]) => html`<dt>${name}</dt><dd>${cell}</dd>`)}</dl>
    <h3>ACL</h3>
    <ul>${acl.map(({ perms, scheme, id }) => {
      const granted = LETTERS.filter((_, bit) => perms & (1 << bit)).join("");
      return html`<li><code>${scheme}:${id}:${granted}</code></li>`;
    })}</ul>
    ${currentUser()?.may_write && editor}
  </section>`;
}

/** Must be created anew when `path` changes. */
function Znode({ path, ...rest }) {
  const state = useLive((signal) => get("znode", { path }, signal), []);
  const below = useLive((signal) => get("children", { path }, signal), []).value;
  const draw = (value) => html`<${Details} ...${{ value, below, ...rest }} />`;
  const hasNoEditor = state.value ? !currentUser()?.may_write : state.error;
  return html`<${Loaded} state=${state} draw=${draw} />
    <div>${hasNoEditor && html`<${UnsavedDrafts} path=${path} />`}</div>`;
}

export function Tree(at) {
  const path = at.path || "/";
  const [form, setForm] = useState("text");
  const [deleted, setDeleted] = useState(null);
  useEffect(() => setDeleted((last) => (last?.parent === path ? last : null)), [path]);
  const onDeleted = () => {
    const parent = path.slice(0, path.lastIndexOf("/")) || "/";
    setDeleted({ path, parent });
    at.redirect(link("tree", parent));
  };
  const notice = deleted && html`<p class="notice done">${deleted.path} was deleted.</p>`;
  const znode = html`<${Znode} key=${path} ...${{ path, form, setForm, onDeleted }} />`;
  return html`<div class="columns">
    <nav aria-label="Tree" class="card tree"><ul><${Branch} path="/" selected=${path} /></ul></nav>
    <div><div role="status">${notice}</div><div>${deleted?.path !== path && znode}</div></div>
  </div>`;
}
