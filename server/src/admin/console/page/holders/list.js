// The list of elections, locks, semaphores, groups and partitioners, whose rows expand.

import { get, useLive } from "../api.js";
import { count, duration, plural, relative } from "../format.js";
import { badge, Loaded } from "../parts.js";
import { html, useEffect, useState } from "../preact.js";
import { Clients, clientName } from "./clients.js";
import { Partitioner } from "./items.js";

const NO_RECIPES =
  "No election, lock, semaphore, group or partitioner is in use. " +
  "The list omits those that ACLs hide from you.";
/** How long the filter waits for the next key, because a search reads all ephemeral znodes. */
const TYPING_MS = 250;

function partitionState({ clients, partition }) {
  if (clients === 0) {
    return badge("failed", "No members");
  }
  if (partition.lists_differ) {
    return badge("failed", "Lists differ");
  }
  const moving = partition.moving > 0 && badge("failed", `${count(partition.moving)} moving`);
  if (partition.all_owned === false) {
    return html`${badge("failed", "Unowned items")} ${moving}`;
  }
  return moving || (partition.all_owned ? badge("done", "Settled") : badge("", "Unknown"));
}

function state(recipe, now) {
  if (recipe.partition) {
    return partitionState(recipe);
  }
  if (recipe.clients === 0) {
    return badge("failed", "No candidate");
  }
  if (recipe.waiting_since_ms === null) {
    return "";
  }
  const waiters = count(recipe.clients - recipe.holder_count);
  // The standby candidates of an election are meant to wait.
  if (recipe.kind === "election") {
    return badge("", `${waiters} on standby`);
  }
  const longest = duration(Math.max(Math.round((now - recipe.waiting_since_ms) / 1000), 1) * 1000);
  return html`${badge("waiting", `${waiters} waiting`)}
    <span class="quiet nowrap">for up to ${longest}</span>`;
}

function holders({ kind, clients, partition, holders: named, holder_count: total }, now) {
  if (kind === "group" || kind === "partitioner") {
    const items = partition ? `, ${plural(partition.owned, "item")}` : "";
    return `${plural(clients, "member")}${items}`;
  }
  const names = named.map((entry, at) => html`${at > 0 && ", "}<bdi>${clientName(entry)}</bdi>`);
  if (total === 1) {
    return html`${names} <span class="quiet">joined ${relative(named[0].joined_ms, now)}</span>`;
  }
  return html`${names}${total > named.length && ` and ${count(total - named.length)} more`}`;
}

function Details({ path, kind, place }) {
  const loaded = useLive((signal) => get("recipe", { path }, signal), [path]);
  const draw = ({ recipes, now_ms: now }) => {
    const recipe = recipes.filter((it) => it.kind === kind)[place];
    if (!recipe) {
      return html`<p class="quiet">This ${kind} is no longer in use.</p>`;
    }
    return html`<${recipe.partition ? Partitioner : Clients} ...${{ recipe, now }} />`;
  };
  return html`<div class="expanded"><${Loaded} state=${loaded} draw=${draw} /></div>`;
}

/** `place` tells the recipes of one path and kind apart, which differ in their layout. */
function Row({ recipe, place, now, startsOpen }) {
  const { path, kind, permits } = recipe;
  const [isOpen, setOpen] = useState(startsOpen);
  return html`<li><details open=${isOpen} onToggle=${(event) => setOpen(event.target.open)}>
    <summary>
      <span class="name"><bdi>${path}</bdi></span>
      <span class="quiet">${kind}${permits !== null && `, ${plural(permits, "permit")}`}</span>
      <span>${holders(recipe, now)}</span>
      <span>${state(recipe, now)}</span>
    </summary>
    ${isOpen && html`<${Details} ...${{ path, kind, place }} />`}
  </details></li>`;
}

function List({ list: { recipes, more, now_ms: now }, isFiltered, opened }) {
  if (recipes.length === 0) {
    return html`<p class="card empty">${isFiltered ? "No path matches." : NO_RECIPES}</p>`;
  }
  const places = new Map();
  const row = (recipe) => {
    const id = `${recipe.kind} ${recipe.path}`;
    const place = places.get(id) ?? 0;
    places.set(id, place + 1);
    const startsOpen = recipe.path === opened;
    return html`<${Row} key=${`${place} ${id}`} ...${{ recipe, place, now, startsOpen }} />`;
  };
  const heads = ["Path", "Kind", "Holders", "State"].map((head) => html`<span>${head}</span>`);
  const note = `These are the first ${count(recipes.length)}. Filter by path to see the others.`;
  return html`<div class="card recipes">
      <div class="heads" aria-hidden="true">${heads}</div>
      <ul aria-label="Recipes">${recipes.map(row)}</ul>
    </div>
    <p class="quiet">${more && note}</p>`;
}

function FilteredList({ path }) {
  const [typed, setTyped] = useState(path);
  const [filter, setFilter] = useState(path);
  useEffect(() => {
    const timer = setTimeout(() => setFilter(typed), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const loaded = useLive((signal) => get("holders", { filter }, signal), [filter]);
  const draw = (list) => html`<${List} list=${list} isFiltered=${filter !== ""} opened=${path} />`;
  return html`<div class="toolbar"><div class="search">
      <input
        type="search"
        aria-label="Filter by path"
        placeholder="Filter by path"
        value=${typed}
        onInput=${(event) => setTyped(event.target.value)}
      />
    </div></div>
    <${Loaded} state=${loaded} draw=${draw} />`;
}

/** A path in the page's address becomes the filter, and its recipe starts expanded. */
export const Holders = ({ path }) => html`<${FilteredList} key=${path} path=${path} />`;
