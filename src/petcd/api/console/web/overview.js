// The overview page: the findings of `petcd doctor`, the members, charts, usage, top clients and backups.

import { fromPath, size } from "./bytes.js";
import { Charts, QUOTA_WARNING, numbers, short } from "./charts.js";
import { h } from "./dom.js";
import { health, reasonOf, textsOf } from "./health.js";
import { MEMBER_HEADS, memberCells, nameOf, sorted, status, table } from "./members.js";
import { update } from "./refresh.js";
import { TopCard, UsageCard, meter } from "./usage.js";
import { count, t } from "./words.js";

const CHECKS = {
  quorum: t("quorum"), members: t("members"), lag: t("lag"), disk: t("disk latency"), network: t("network latency"), quota: t("quota"), alarms: t("alarms"),
  hashes: t("hashes"), certificates: t("certificates"), auth: t("authentication"), tls: "TLS", versions: t("versions"), backups: t("backups"),
  scrub: t("scrub"),
};

const card = (title, kind, body, ...tools) => h("section", { class: `card ${kind}` }, h("div", { class: "bar" }, h("h2", {}, title), tools), body);
const remark = (text) => h("p", { class: "quiet" }, text);

export class OverviewPage {
  #tiles = h("dl", { class: "tiles whole" });
  #findings = h("div", { class: "stack" });
  #members = h("tbody", {});
  #backups = h("div", { class: "stack" });
  #charts = new Charts();
  #usage = new UsageCard();
  #top = new TopCard();

  element = h("div", { class: "page overview" },
    h("header", { class: "bar whole" }, h("h1", {}, t("Overview"))),
    this.#tiles,
    h("div", { class: "column" }, card(t("Findings"), "findings", this.#findings), this.#usage.element),
    h("div", { class: "column" },
      card(t("Members"), "members", table(MEMBER_HEADS, this.#members), h("a", { href: "#/cluster" }, t("Details"))),
      this.#top.element, card(t("Backups"), "backups", this.#backups)),
    this.#charts.element);

  constructor() {
    health.listen(() => this.element.isConnected && this.#draw());
  }

  /** `path` is the prefix whose usage is shown. */
  show(path) {
    this.#draw();
    this.#usage.show(fromPath(path));
    this.#charts.poller.run();
    this.#top.poller.run();
  }

  #draw() {
    const { report, error } = health;
    const members = sorted(report?.members ?? []);
    const missing = remark(error?.message ?? t("Loading…"));
    update(this.#tiles, report && [healthTile(report), quorumTile(report), databaseTile(members), backupTile(report, members)]);
    update(this.#findings, report ? findingsOf(report) : missing);
    update(this.#members, members.map((member) => h("tr", { "data-key": member.ID }, memberCells(member))));
    update(this.#backups, report ? backupsOf(report, members) : missing.cloneNode(true));
  }
}

// -- tiles ----------------------------------------------------------------------------------------

const tile = (title, value, ...details) => h("div", { class: "card" }, h("dt", {}, title), h("dd", { class: "figure" }, value), h("dd", {}, details));

function healthTile({ status: level, findings = [], passed = [] }) {
  const [kind, text] = { healthy: ["good", t("Healthy")], warning: ["warn", t("Needs attention")] }[level] ?? ["bad", t("Critical")];
  const details = [findings.length && count(findings.length, "{n} finding", "{n} findings"), count(passed.length, "{n} check passed", "{n} checks passed")];
  return tile(t("Health"), status(kind, text), details.filter(Boolean).join(" · "));
}

function quorumTile({ has_quorum: hasQuorum, voters = 0, healthy_voters: healthy = 0, failure_tolerance: tolerance = 0 }) {
  const details = !hasQuorum ? t("No quorum") : tolerance ? count(tolerance, "Tolerates {n} failure", "Tolerates {n} failures") : t("Tolerates no failure");
  return tile(t("Healthy voters"), voters ? t("{healthy} of {voters}", { healthy, voters }) : "–", details);
}

/** The member that is closest to its quota is the first to raise the NOSPACE alarm. */
function databaseTile(members) {
  const share = ({ db_bytes: bytes, quota_bytes: quota }) => (quota > 0 ? bytes / quota : 0);
  const [fullest] = members.map((member) => numbers(member, ["db_bytes", "quota_bytes"])).sort((a, b) => share(b) - share(a) || b.db_bytes - a.db_bytes);
  if (!fullest?.db_bytes) return tile(t("Database size"), "–");
  const [used, quota] = [share(fullest), size(fullest.quota_bytes)];
  return tile(t("Database size"), size(fullest.db_bytes), used > 0 && [
    t("{percent}% of the {quota} quota", { percent: used < 0.01 ? "<1" : Math.floor(100 * used), quota }),
    meter([used > QUOTA_WARNING ? "over" : "live", Math.min(used, 1)]),
  ]);
}

const isBackupMissing = ({ findings = [] }) => findings.some(({ code }) => code === "backup_missing");

function backupTile(report, members) {
  const ages = members.filter(({ backup }) => backup).map(({ backup }) => Number(backup.age_ms ?? 0));
  if (!ages.length) return tile(t("Latest backup"), isBackupMissing(report) ? t("None") : t("Unknown"));
  return tile(t("Latest backup"), ago(Math.min(...ages)), count(ages.length, "Continuous, on {n} member", "Continuous, on {n} members"));
}

function ago(ms) {
  const [unit, unitMs] = [["d", 864e5], ["h", 36e5], ["min", 6e4]].find(([, each]) => ms >= each) ?? ["s", 1000];
  return t("{time} ago", { time: `${ms < 1000 ? "<1" : short(Math.floor(ms / unitMs))} ${unit}` });
}

// -- cards ----------------------------------------------------------------------------------------

/** Format text in which backticks enclose commands. Commands and flags are set as code. */
const withCode = (text) => text.split(/(`[^`]*`|--[a-z][a-z-]+)/).map((part, at) => (at % 2 ? h("code", {}, part.replaceAll("`", "")) : part));

function findingsOf({ findings = [], unchecked = [], passed = [] }) {
  const item = (finding) => {
    const [problem, advice] = textsOf(finding);
    const isCritical = finding.severity === "critical";
    return h("li", {}, status(isCritical ? "bad" : "warn", isCritical ? t("Critical") : t("Warning")), h("p", {}, problem), h("p", { class: "quiet" }, withCode(advice)));
  };
  const name = (check) => CHECKS[check] ?? check;
  const why = (one) => (one.reason === "not_requested" ? t("run `petcd doctor`") : [one.members?.join(", "), reasonOf(one)].filter(Boolean).join(": "));
  const gaps = [...Map.groupBy(unchecked, why)].map(([reason, some]) => `${some.map(({ check }) => name(check)).join(", ")} (${reason})`);
  return [
    findings.length ? h("ul", {}, findings.map(item)) : h("p", {}, status("good", t("No problems were found."))),
    passed.length > 0 && h("small", {}, t("Passed: {checks}.", { checks: passed.map(name).join(", ") })),
    gaps.length > 0 && h("small", {}, withCode(t("Not checked: {checks}.", { checks: gaps.join("; ") }))),
  ];
}

function backupsOf(report, members) {
  const rows = members.filter(({ backup }) => backup).map((member) => {
    const { age_ms: ageMs, snapshot_unix_s: snapshotS } = numbers(member.backup, ["age_ms", "snapshot_unix_s"]);
    const isStale = report.findings?.some(({ code, member_id: id }) => code === "backup_stale" && id === member.ID);
    const state = member.backup.is_verification_failing ? status("bad", t("Verification failed")) : isStale ? status("warn", t("Stale")) : status("good", t("Current"));
    return h("tr", { "data-key": member.ID }, h("td", {}, h("b", {}, nameOf(member))), h("td", { class: "number" }, state),
      h("td", { class: "number", "data-name": t("Restorable to") }, ago(ageMs)),
      h("td", { class: "number", "data-name": t("Last snapshot") }, snapshotS ? new Date(1000 * snapshotS).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" }) : "–"));
  });
  if (rows.length) return table([t("Member"), t("State"), t("Restorable to"), t("Last snapshot")], h("tbody", {}, rows));
  return remark(withCode(isBackupMissing(report) ? t("No member writes a continuous backup. To start one, set --backup-dir.") : t("No reachable member reports a backup.")));
}
