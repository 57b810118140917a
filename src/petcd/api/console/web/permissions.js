// What the logged-in user may do, so that pages offer only the actions that the cluster would accept.
//
// `readable()` in api.js loads the permissions. Without authentication, everything is allowed. Controls
// that need the root role have the class `admin`, and are hidden from other users. The cluster still
// checks every request.

import { endOf } from "./bytes.js";

const listeners = [];
let granted = null; // a list of {kind, key, end}, or null for full access

/** Whether a range that ends at `end` reaches beyond `key`. The end "\0" means that the range has no end. */
const reaches = (end, key) => end === "\0" || key < end;

/** Return the ranges of the permissions of one kind as {start, end}, sorted, with adjacent and overlapping ranges merged. */
function merged(wanted) {
  const sorted = granted.filter(({ kind }) => kind.includes(wanted))
    .map(({ key, end }) => ({ start: key, end: end || `${key}\0` }))
    .sort((a, b) => (a.start < b.start ? -1 : 1));
  const ranges = [];
  for (const range of sorted) {
    const last = ranges.at(-1);
    if (!last || (last.end !== "\0" && last.end < range.start)) ranges.push(range);
    else if (last.end !== "\0" && reaches(range.end, last.end)) last.end = range.end;
  }
  return ranges;
}

/** Return the part of a range {start, end} that has a prefix, or null if there is none. */
export function partUnder(prefix, range) {
  const [last, own] = [endOf(prefix), range.end || `${range.start}\0`];
  const [start, end] = [range.start > prefix ? range.start : prefix, own === "\0" || (last !== "\0" && last < own) ? last : own];
  return reaches(end, start) ? { start, end } : null;
}

function covers(kind, key, end) {
  const [from, to] = [key || "\0", end || `${key}\0`];
  return !granted || merged(kind).some((range) => range.start <= from && (range.end === "\0" || (to !== "\0" && to <= range.end)));
}

export const may = {
  /** Whether the user can manage members, users and alarms, and run maintenance. */
  get administer() { return !granted; },
  /** Whether the user can read a key, or all keys from `key` up to `end`. */
  read: (key, end = "") => covers("READ", key, end),
  /** Whether the user can write and delete a key, or all keys from `key` up to `end`. */
  write: (key, end = "") => covers("WRITE", key, end),
  /** Whether the user can write at least one key with this prefix. */
  writeSome: (prefix = "") => !granted || merged("WRITE").some((range) => partUnder(prefix, range)),
  /** Return the ranges that the user can read, as {start, end}. The ranges do not overlap. */
  readRanges: () => (granted ? merged("READ") : [{ start: "\0", end: "\0" }]),
  /** Register a listener that is called when the permissions have been loaded. */
  listen(listener) { listeners.push(listener); },
};

/** Store the user's permissions: a list of {kind, key, end}, or null for full access. */
export function setPermissions(permissions) {
  granted = permissions;
  document.documentElement.toggleAttribute("data-restricted", Boolean(granted));
  listeners.forEach((listener) => listener());
}
