// Displays the findings of the health report: incidents with their consequences and commands, and setup advice.

import { translateDetails } from "./chinese_details.js";
import { FINDINGS, REASONS } from "./chinese_findings.js";
import { button, commandBox, h } from "./dom.js";
import { status } from "./members.js";
import { preferences } from "./preferences.js";
import { language, t } from "./words.js";

const CHECKS = {
  quorum: t("quorum"), members: t("members"), lag: t("lag"), disk: t("disk latency"), network: t("network latency"), quota: t("quota"), alarms: t("alarms"),
  hashes: t("hashes"), certificates: t("certificates"), auth: t("authentication"), tls: "TLS", versions: t("versions"), backups: t("backups"),
  scrub: t("scrub"), history: t("history"), space: t("free space"), repairs: t("self-repairs"),
  conditions: t("log warnings"), settings: t("settings"),
};

/** Return a report's incidents. Each is the finding of the cause, with its `consequences` and `isCritical`. */
export function incidentsOf({ findings = [] }) {
  const incidents = [];
  for (const finding of findings.filter(({ kind }) => kind !== "setup")) {
    if (finding.kind === "consequence") incidents.at(-1).consequences.push(finding);
    else incidents.push({ ...finding, consequences: [] });
    incidents.at(-1).isCritical ||= finding.severity === "critical";
  }
  return incidents;
}

/** Set the flags and command names in a text as code. */
export const withCode = (text = "") => text.split(/((?<![\w-])--[a-z][a-z-]+|petcd (?:doctor|init|recover))/).map((part, at) => (at % 2 ? h("code", {}, part) : part));

/** Return a finding's problem and advice in the user's language. */
function textsOf({ code, params = [], problem, advice }) {
  if (language !== "zh") return [problem, advice].map((text) => withCode(text));
  const values = Object.fromEntries(params.map(({ name, value }) => [name, ["details", "reason"].includes(name) ? translateDetails(value) : value]));
  const translated = FINDINGS[code] ?? (values.message ? [t("Member {member} reports: {message}.", values)] : []); // A member's log is in English.
  const also = values.also ? ` ${t("Also affected: {also}.", values)}` : "";
  const details = values.details ? ` ${t("Details: {details}", values)}` : "";
  return [problem, advice].map((text, at) => withCode(translated[at] ? t(translated[at], values) + (at ? "" : also + details) : text));
}

export const problemOf = (finding) => textsOf(finding)[0];

const steps = (list) => list.map(({ host, address, command }, at) => [
  (at === 0 || host !== list[at - 1].host) && h("small", {}, host ? t("On {host}:", { host: address ? `${host} (${address})` : host }) : t("On any host:")), commandBox(command)]);

/** The `fallback` steps, which replace data, are left to `petcd doctor`. They stop the member that serves this page,
 * must not change halfway, and must not rest on the view of one member, which may be partitioned. */
function adviceOf(finding) {
  const { commands = [], consequences = [], fallback } = finding;
  const mayNeedRecovery = Boolean(fallback) || [finding, ...consequences].some(({ check, severity }) => check === "quorum" && severity === "critical");
  return h("div", { class: "advice" }, h("p", {}, textsOf(finding)[1]), steps(commands),
    commands.some(({ command }) => command.includes("${ETCD_")) && h("small", {}, t("Set the ETCD_ variables to the member's settings first.")),
    commands.some(({ command }) => command.includes("${ENVIRONMENT_FILE")) && h("small", {}, t("Set ENVIRONMENT_FILE to the file with the member's variables first.")),
    mayNeedRecovery && h("small", {}, withCode(t("If these steps cannot help, run petcd doctor with all client URLs in --endpoints. It compares the copies of the data, and prints the recovery steps."))));
}

export const incidentCard = (incident) =>
  h("section", { class: `card incident ${incident.isCritical ? "critical" : ""}`, "data-key": `${incident.code} ${incident.member_id}` },
    h("div", { class: "stack" }, incident.isCritical ? status("bad", t("Critical")) : status("warn", t("Warning")), h("h2", {}, problemOf(incident)),
      incident.consequences.length > 0 && h("ul", { "aria-label": t("Consequences") }, incident.consequences.map((each) => h("li", {}, problemOf(each))))),
    h("div", { class: "stack" }, h("h3", {}, t("What to do")), adviceOf(incident)));

/** Return the setup advice that this browser has not dismissed for this cluster. Advice returns when its facts change. */
export function setupAdvice({ header, findings = [] }, redraw) {
  const keyOf = ({ code, params = [] }) => `dismissed ${header?.cluster_id} ${code} ${params.filter(({ name }) => name !== "age").map(({ value }) => value)}`;
  const all = findings.filter(({ kind }) => kind === "setup");
  const { shown = [], dismissed } = Object.groupBy(all, (each) => (preferences.getItem(keyOf(each)) ? "dismissed" : "shown"));
  const mark = (some, value) => () => {
    some.forEach((each) => preferences.setItem(keyOf(each), value));
    redraw();
  };
  const item = (finding) => h("li", { "data-key": keyOf(finding) },
    h("details", {}, h("summary", {}, problemOf(finding)), adviceOf(finding)), button(t("Dismiss"), mark([finding], "yes"), "link"));
  return [
    shown.length > 0 && h("ul", {}, shown.map(item)),
    dismissed && h("p", {}, button(t("Show dismissed advice ({n})", { n: dismissed.length }), mark(dismissed, ""), "link")),
    !all.length && h("p", { class: "quiet" }, t("None")),
  ];
}

/** Return which checks have passed, and which did not run. */
export function checksOf({ unchecked = [], passed = [] }) {
  const name = (check) => CHECKS[check] ?? check;
  const why = ({ reason, members, text }) =>
    (reason === "not_requested" ? t("run petcd doctor") : [members?.join(", "), (language === "zh" && REASONS[reason]) || text].filter(Boolean).join(": "));
  const gaps = [...Map.groupBy(unchecked, why)].map(([reason, some]) => `${some.map(({ check }) => name(check)).join(", ")} (${reason})`);
  return [
    passed.length > 0 && h("small", {}, t("Passed: {checks}.", { checks: passed.map(name).join(", ") })),
    gaps.length > 0 && h("small", {}, withCode(t("Not checked: {checks}.", { checks: gaps.join("; ") }))),
  ];
}
