// Translations. The English text is the lookup key, and `{name}` is a placeholder.

import { CHINESE } from "./chinese.js";

const saved = localStorage.getItem("language");
export const language = saved ?? (navigator.language.startsWith("zh") ? "zh" : "en");
const words = language === "zh" ? CHINESE : {};
document.documentElement.lang = language;

export function t(text, values = {}) {
  return (words[text] ?? text).replace(/\{(\w+)\}/g, (_, name) => values[name] ?? "");
}

/** Format a count. The caller gives the singular and plural texts, because languages differ. */
export const count = (number, one, many) =>
  t(number === 1 ? one : many, { n: number.toLocaleString(language) });

export function choose(other) {
  localStorage.setItem("language", other);
  location.reload();
}
