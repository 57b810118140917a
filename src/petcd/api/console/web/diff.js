// A line-based diff of two texts.

import { h } from "./dom.js";
import { t } from "./words.js";

export const LINES_MAX = 2000; // a larger changed region is shown as fully replaced
const AROUND = 3;

/** Return rows of [sign, line]: " " for unchanged, "-" for removed and "+" for added lines. */
export function compare(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  let start = 0;
  while (start < old.length && start < now.length && old[start] === now[start]) start += 1;
  let end = 0;
  while (end < old.length - start && end < now.length - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  const middle = between(old.slice(start, old.length - end), now.slice(start, now.length - end));
  const same = (lines) => lines.map((line) => [" ", line]);
  return [...same(old.slice(0, start)), ...middle, ...same(end ? old.slice(-end) : [])];
}

/** Diff by longest common subsequence, using dynamic programming. */
function between(old, now) {
  const replaced = () => [...old.map((line) => ["-", line]), ...now.map((line) => ["+", line])];
  if (!old.length || !now.length || old.length + now.length > LINES_MAX) return replaced();
  const width = now.length + 1;
  const longest = new Uint16Array((old.length + 1) * width);
  for (let i = old.length - 1; i >= 0; i -= 1) {
    for (let j = now.length - 1; j >= 0; j -= 1) {
      const at = i * width + j;
      longest[at] = old[i] === now[j] ? longest[at + width + 1] + 1 : Math.max(longest[at + width], longest[at + 1]);
    }
  }
  const rows = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < now.length) {
    if (old[i] === now[j]) rows.push([" ", old[(j += 1, i++)]]);
    else if (longest[(i + 1) * width + j] >= longest[i * width + j + 1]) rows.push(["-", old[i++]]);
    else rows.push(["+", now[j++]]);
  }
  return [...rows, ...old.slice(i).map((line) => ["-", line]), ...now.slice(j).map((line) => ["+", line])];
}

const KIND = { "-": "gone", "+": "new", " ": "" };

/** Render one line. Carriage returns are marked on changed lines, where they may be the only difference. */
function showLine(sign, line) {
  const parts = line.split("\r").flatMap((part, at) => [at > 0 && sign !== " " && h("i", { class: "cr" }, "CR"), at > 0 && part && "\n", part]);
  return h("div", { class: `line ${KIND[sign]}` }, h("b", {}, sign), parts);
}

/** Render a unified diff, collapsing long runs of unchanged lines. `before` is null for a new key. */
export function showDiff(before, after) {
  const rows = before === null ? after.split("\n").map((line) => ["+", line]) : compare(before, after);
  const isNear = rows.map(() => false);
  rows.forEach(([sign], at) => {
    if (sign !== " ") isNear.fill(true, Math.max(0, at - AROUND), at + AROUND + 1);
  });
  const shown = [];
  rows.forEach(([sign, line], at) => {
    if (isNear[at]) shown.push(showLine(sign, line));
    else if (isNear[at - 1] || (at === 0 && rows.length > 1)) shown.push(h("div", { class: "line skipped" }, "⋯"));
  });
  if (!rows.some(([sign]) => sign !== " ")) return h("p", { class: "quiet" }, t("No differences."));
  return h("div", { class: "diff", tabindex: 0 }, shown);
}
