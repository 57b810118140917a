// Works on JSON token by token, which preserves large numbers, key order and duplicate keys.

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const tokensOf = (text) => text.match(TOKENS) ?? [];
const depthChange = (token) => (token === "{" || token === "[" ? 1 : token === "}" || token === "]" ? -1 : 0);

/** Return the JSON syntax error with its position, or "" if the text is valid. */
export function jsonError(text) {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return error.message.replace(/^JSON\.parse: /, "");
  }
}

/** Write valid JSON on one line. `space` follows each comma and colon. */
export const flatten = (text, space = "") => tokensOf(text).map((token) => (token === "," || token === ":" ? token + space : token)).join("");

/** Indent valid JSON. Trailing whitespace, such as a final newline, is kept. */
export function prettyPrint(text) {
  const tokens = tokensOf(text);
  let [depth, out] = [0, ""];
  const line = () => `\n${"  ".repeat(depth)}`;
  tokens.forEach((token, at) => {
    depth += depthChange(token);
    if (depthChange(token) > 0) out += "}]".includes(tokens[at + 1]) ? token : token + line();
    else if (depthChange(token) < 0) out += "{[".includes(tokens[at - 1]) ? token : line() + token;
    else if (token === ",") out += `,${line()}`;
    else out += token === ":" ? ": " : token;
  });
  return out + text.slice(text.trimEnd().length);
}

/** Split concatenated JSON documents, and yield {text, start} for each. An incomplete last document is included. */
export function* documentsOf(text) {
  let [depth, start] = [0, 0];
  for (const { 0: token, index } of text.matchAll(TOKENS)) {
    depth += depthChange(token);
    if (depth > 0) continue;
    yield { text: text.slice(start, index + token.length), start };
    [depth, start] = [0, index + token.length];
  }
  if (text.slice(start).trim()) yield { text: text.slice(start), start };
}

/** Yield [name, JSON text of the value] for each member of a valid JSON object. */
export function* membersOf(text) {
  let [depth, member] = [0, []];
  for (const token of tokensOf(text).slice(1)) {
    depth += depthChange(token);
    if (depth < 0 || (depth === 0 && token === ",")) {
      if (member.length) yield [JSON.parse(member[0]), member.slice(2).join("")];
      member = [];
    } else member.push(token);
  }
}
