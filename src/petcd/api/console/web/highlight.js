// Syntax highlighting for a textarea.
//
// The textarea's own text is transparent, and a colored copy of the visible lines is drawn behind it.
// Typing, selection, undo and screen readers therefore work as in any textarea.

import { fill, h } from "./dom.js";

const LINE_PX = 20; // the line height in keys.css
const LINE_LENGTH_MAX = 2000; // longer lines are not colored

const QUOTED = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`;
const NUMBER = String.raw`[-+]?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?`;
const WHOLE_VALUE = (pattern) => String.raw`(?<=^\s*|[:-]\s+|[[,]\s*)(?:${pattern})(?=\s*$|\s+#|\s*[,\]}])`;

/** Each named group is a token type. */
const TOKENS = {
  json: new RegExp(String.raw`(?<name>${QUOTED}(?=\s*:))|(?<string>${QUOTED})|(?<literal>${NUMBER}|\b(?:true|false|null)\b)`, "g"),
  yaml: new RegExp([
    String.raw`(?<comment>(?<!\S)#.*|^(?:---|\.\.\.)(?!\S))`,
    String.raw`(?<name>(?:${QUOTED}|'[^']*'|(?<=[{,] ?)[\w./-]+|(?=[^\s"'#[{])(?!- )(?<=^\s*(?:- +)*)(?:(?! #).)+?)(?=:(?!\S)))`,
    String.raw`(?<string>(?<![^\s[{,])(?:${QUOTED}|'(?:[^']|'')*'))`,
    String.raw`(?<literal>(?=\S)${WHOLE_VALUE(`${NUMBER}|true|false|null|~`)}|(?<=[:-] )[&*!]\S+)`,
  ].join("|"), "g"),
};

const token = (type, text) => h("span", { class: `token-${type}` }, text);

function colored(line, syntax) {
  if (line.length > LINE_LENGTH_MAX) return line;
  const parts = [];
  let at = 0;
  for (const { 0: text, index, groups } of line.matchAll(TOKENS[syntax])) {
    parts.push(line.slice(at, index), token(Object.keys(groups).find((type) => groups[type]), text));
    at = index + text.length;
  }
  return [parts, line.slice(at)];
}

/** Return, for each line of YAML, whether it is inside a block scalar (`|` or `>`). */
function inBlockScalars(lines) {
  let parentIndent = Infinity;
  return lines.map((line) => {
    const indent = line.search(/\S/);
    if (indent < 0 || indent > parentIndent) return true;
    const header = /([:-]) +[|>][-+\d]*\s*(#.*)?$/.exec(line);
    parentIndent = !header ? Infinity : header[1] === ":" ? line.search(/[^\s-]/) : header.index;
    return false;
  });
}

/** Return an element that shows the textarea `input` with highlighting. `syntax` is "json", "yaml" or undefined. */
export function highlighted(input, syntax) {
  if (!syntax) return h("div", { class: "code" }, input);
  const colors = h("div", {});
  const backdrop = h("div", { class: "colors", "aria-hidden": "true" }, colors);
  let lines, isScalar;
  const draw = () => {
    const first = Math.max(0, Math.floor(input.scrollTop / LINE_PX) - 1);
    const visible = lines.slice(first, first + Math.ceil(input.clientHeight / LINE_PX) + 2);
    fill(colors, visible.map((line, at) => [isScalar[first + at] ? token("string", line) : colored(line, syntax), "\n"]));
    colors.style.translate = `${-input.scrollLeft}px ${first * LINE_PX - input.scrollTop}px`;
  };
  const read = () => {
    lines = input.value.split("\n");
    isScalar = syntax === "yaml" ? inBlockScalars(lines) : [];
    draw();
  };
  read();
  input.addEventListener("input", read);
  input.addEventListener("scroll", draw);
  new ResizeObserver(draw).observe(input);
  return h("div", { class: "code colored" }, backdrop, input);
}
