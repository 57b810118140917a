// Preserves a value's line endings. A textarea converts CRLF and CR to LF, so the editor converts them back.

import { LINES_MAX, compare } from "./diff.js";

const ENDING = /\r\n|\r|\n/g;

export const withLineFeeds = (text) => text.replace(ENDING, "\n");

/** Return the names of the line endings in a text, such as ["CRLF", "LF"]. */
export const endingNames = (text) => [...new Set(text.match(ENDING))].map((ending) => ending.replace("\r", "CR").replace("\n", "LF"));

/** Return a function that gives a textarea's text the line endings of `original`. */
export function endingsLike(original) {
  const endings = original.match(ENDING) ?? [];
  if (new Set(endings).size < 2) return (text) => text.replaceAll("\n", endings[0] ?? "\n");
  return (text) => {
    const result = withMixedEndings(text, original);
    // The diff cannot match lines between edits that are far apart, so compare long texts edit by edit.
    if (endings.length * 2 > LINES_MAX) original = result;
    return result;
  };
}

/** Unchanged and edited lines keep their endings. An inserted line gets the ending of the line above. */
function withMixedEndings(text, original) {
  const endings = original.match(ENDING) ?? [];
  const parts = [];
  let [at, last, replaced] = [0, endings[0] ?? "\n", []];
  for (const [sign, line] of compare(withLineFeeds(original), text)) {
    if (sign === "-") {
      replaced.push(endings[at++]);
      continue;
    }
    if (sign === " ") replaced = [endings[at++]];
    const ending = replaced.shift() ?? last;
    // A CR followed by an empty line that ends in LF would merge into one CRLF.
    if (!(parts.length && last === "\r" && !line && ending === "\n")) last = ending;
    parts.push(line, last);
  }
  return parts.slice(0, -1).join("");
}
