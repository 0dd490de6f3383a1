// Formats numbers, durations and times. Times are shown in the browser's time zone.

import { html } from "./preact.js";

const twoDigits = (value) => String(value).padStart(2, "0");

export const count = (value) => value.toLocaleString("en");

export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/** Returns the name of the largest unit that does not exceed `bytes`, and its size in bytes. */
export function sizeUnit(bytes) {
  const power = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
  return { unit: SIZE_UNITS[power], scale: 1024 ** power };
}

/** Formats a number of bytes with at most one decimal, such as `63.8 KiB`. */
export function size(bytes) {
  const { unit, scale } = sizeUnit(bytes);
  return `${(bytes / scale).toLocaleString("en", { maximumFractionDigits: 1 })} ${unit}`;
}

/** Formats a duration with at most two units, such as `2 min 5 s`. */
export function duration(ms) {
  if (ms < 1000) {
    return `${Math.max(Math.round(ms), 0)} ms`;
  }
  if (ms < 10_000) {
    return `${Math.floor(ms / 100) / 10} s`;
  }
  const units = [
    [Math.floor(ms / 86_400_000), "d"],
    [Math.floor(ms / 3_600_000) % 24, "h"],
    [Math.floor(ms / 60_000) % 60, "min"],
    [Math.floor(ms / 1000) % 60, "s"],
  ];
  const first = units.findIndex(([value]) => value > 0);
  const shown = units.slice(first, first + 2).filter(([value]) => value > 0);
  return shown.map(([value, unit]) => `${count(value)} ${unit}`).join(" ");
}

/** Returns the browser's time zone at the given time, such as `UTC` or `GMT+2`. */
export function zone(ms) {
  const parts = new Intl.DateTimeFormat("en", { timeZoneName: "short" }).formatToParts(ms);
  return parts.find(({ type }) => type === "timeZoneName").value;
}

export function clock(ms, hasSeconds = true) {
  const at = new Date(ms);
  const parts = [at.getHours(), at.getMinutes(), ...(hasSeconds ? [at.getSeconds()] : [])];
  return parts.map(twoDigits).join(":");
}

export function date(ms) {
  const at = new Date(ms);
  if (Number.isNaN(at.getTime())) {
    return "out of range";
  }
  const day = [at.getFullYear(), at.getMonth() + 1, at.getDate()].map(twoDigits).join("-");
  return `${day} ${clock(ms)} ${zone(ms)}`;
}

/** Renders a time relative to the server's time `now`, with the date as a tooltip. */
export function relative(ms, now) {
  if (!ms) {
    return "";
  }
  const span = Math.abs(now - ms);
  const rounded = duration(Math.round(span / 1000) * 1000);
  const text = span < 1000 ? "just now" : ms < now ? `${rounded} ago` : `in ${rounded}`;
  return html`<span class="nowrap" title=${date(ms)}>${text}</span>`;
}
