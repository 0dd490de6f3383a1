// The items of a partitioner, as a picture and as a table.

import { count, plural, relative } from "../format.js";
import { badge, ShortTable } from "../parts.js";
import { html, useState } from "../preact.js";
import { Clients } from "./clients.js";

/** The number of items up to which the picture has room for their names. */
const MAX_LABELLED = 100;
const FIRST_ROWS = 8;
/** The hues of the first members. They avoid red, which marks the moving items. */
const HUES = [255, 150, 85, 310, 200, 55, 285, 120];
/** Matches where a word of a name starts: after a separator, at a number, or at a capital. */
const WORD_START = /(?<=[\p{P}\s])|(?<=\D)(?=\d)|(?<=\p{Ll})(?=\p{Lu})/u;

const compare = new Intl.Collator("en", { numeric: true }).compare;

const isMoving = ({ owner, target }) => target !== null && target !== owner;

const byOwner = (a, b) => compare(a.owner, b.owner) || isMoving(b) - isMoving(a);

/** Returns a function that gives the style of a member. Neighbours get distant colours. */
function memberColours(ids) {
  const places = new Map([...new Set(ids)].sort(compare).map((id, at) => [id, at]));
  return (id) => {
    const at = places.get(id);
    const lightness = [0.7, 0.55, 0.83][Math.floor(at / HUES.length) % 3];
    return `--fill: oklch(${lightness} 0.13 ${HUES[at % HUES.length]})`;
  };
}

function describe(item) {
  const move = isMoving(item) ? `, moving to ${item.target}` : "";
  return `${item.item}: ${item.owner}${move}`;
}

/**
 * Returns the whole words that all names start with, except for a name's last word. `shard-10` and
 * `shard-11` thus share `shard-`, and `america` and `asia` share nothing.
 */
function sharedPrefix(items) {
  if (items.length < 2) {
    return "";
  }
  const names = items.map(({ item }) => item.split(WORD_START));
  const differs = (word, at) => names.some((name) => name[at] !== word || at === name.length - 1);
  return names[0].slice(0, names[0].findIndex(differs)).join("");
}

/** Draws a cell for each item. Many items are grouped by owner, so that shares show as bands. */
function Picture({ items, isLabelled, prefix, colours, label }) {
  const ordered = isLabelled ? items : items.toSorted(byOwner);
  const cell = (item) => html`<span
    class=${isMoving(item) ? "moving" : undefined}
    style=${colours(item.owner)}
    title=${describe(item)}
  >${isLabelled && item.item.slice(prefix.length)}</span>`;
  const size = isLabelled ? "labelled" : items.length <= 1000 ? "medium" : "small";
  return html`<div class="items ${size}" role="img" aria-label=${label}>${ordered.map(cell)}</div>`;
}

/** Lists the items that match a search, or else the moving ones. */
function ItemTable({ path, items, colours, now }) {
  const [search, setSearch] = useState("");
  const shown = items.filter((item) => (search ? item.item.includes(search) : isMoving(item)));
  const member = (id) => html`<i class="swatch" style=${colours(id)}></i><bdi>${id}</bdi>`;
  const cells = (item) => [
    html`<span class="name"><bdi>${item.item}</bdi></span>`,
    member(item.owner),
    isMoving(item) && html`${badge("failed", "Moving to")} ${member(item.target)}`,
    relative(item.claimed_ms, now),
    item.token,
  ];
  const table = html`<${ShortTable}
    label=${`Items of ${path}`}
    heads=${["Item", "Owner", "Move", "Claimed", "#Token"]}
    items=${shown}
    cells=${cells}
    keyOf=${(item) => item.item}
    firstRows=${FIRST_ROWS}
    empty="No item with an owner matches."
  />`;
  return html`<p class="search">
      <input
        type="search"
        aria-label=${`Find an item of ${path}`}
        placeholder="Find an item"
        onInput=${(event) => setSearch(event.target.value)}
      />
    </p>
    <div>${(search !== "" || shown.length > 0) && table}</div>`;
}

/** Returns what the operator should know about a partitioner that has members. */
function explain({ lists_differ: listsDiffer, all_owned: allOwned, moving }) {
  if (listsDiffer) {
    return "The members list different items. Until they agree, an item can be without an owner.";
  }
  if (moving > 0) {
    return "A moving item stays with its owner until the owner's work on it has returned.";
  }
  return allOwned === false && "Some items have no owner. Only the members know their names.";
}

export function Partitioner({ recipe, now }) {
  const { path, partition, entries } = recipe;
  const shares = new Map(recipe.shares);
  const items = recipe.items.toSorted((a, b) => compare(a.item, b.item));
  const moves = new Map();
  for (const { owner } of items.filter(isMoving)) {
    moves.set(owner, (moves.get(owner) ?? 0) + 1);
  }
  const targets = items.filter(isMoving).map(({ target }) => target);
  const colours = memberColours([...entries.map(({ id }) => id), ...shares.keys(), ...targets]);
  const note = entries.length > 0 && explain(partition);
  const label = `${plural(partition.owned, "item")} by owner, ${count(partition.moving)} moving`;
  const isPartial = items.length < partition.owned;
  const isLabelled = items.length <= MAX_LABELLED;
  const prefix = isLabelled ? sharedPrefix(items) : "";
  const picture = html`<${Picture} ...${{ items, isLabelled, prefix, colours, label }} />
    <p class="quiet">
      ${label}. The division is ${partition.even ? "even" : "by hash"}.
      ${prefix && html` The names start with <span class="name"><bdi>${prefix}</bdi></span>.`}
      ${isPartial && ` Only ${count(items.length)} are shown and searched, the moving ones first.`}
    </p>`;
  return html`<div>${note && html`<p class="notice waiting">${note}</p>`}</div>
    <div>${items.length > 0 && picture}</div>
    <${Clients} ...${{ recipe, now, shares, moves, colours }} />
    <div>${items.length > 0 && html`<${ItemTable} ...${{ path, items, colours, now }} />`}</div>`;
}
