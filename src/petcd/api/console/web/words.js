// Translations. The English text is the lookup key, and `{name}` is a placeholder.

import { CHINESE } from "./chinese.js";
import { DIALOGS } from "./chinese_dialogs.js";
import { ERRORS } from "./chinese_errors.js";
import { LIVE } from "./chinese_live.js";
import { preferences } from "./preferences.js";

const saved = preferences.getItem("language");
export const language = (saved ?? navigator.language).startsWith("zh") ? "zh" : "en";
const words = language === "zh" ? { ...CHINESE, ...DIALOGS, ...ERRORS, ...LIVE } : {};
document.documentElement.lang = language;

export function t(text, values = {}) {
  return (words[text] ?? text).replace(/\{(\w+)\}/g, (_, name) => values[name] ?? "");
}

/** Format a count. The caller gives the singular and plural texts, because languages differ. */
export const count = (number, one, many) =>
  t(number === 1 ? one : many, { n: number.toLocaleString(language) });

const UNITS = [["day", 86400], ["hour", 3600], ["minute", 60], ["second", 1]];

/** Format a duration in its two largest units, such as "7 days 16 hours". */
export function duration(seconds) {
  const part = (number, unit) => Math.floor(number).toLocaleString(language, { style: "unit", unit, unitDisplay: "long" });
  const [[unit, unitS], [smaller, smallerS] = []] = UNITS.slice(UNITS.findIndex(([, each]) => seconds >= each));
  const rest = (seconds % unitS) / smallerS;
  return rest >= 1 ? `${part(seconds / unitS, unit)} ${part(rest, smaller)}` : part(seconds / unitS, unit);
}

export function choose(other) {
  preferences.setItem("language", other);
  location.reload();
}
