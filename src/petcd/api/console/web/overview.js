// The overview page: the incidents and setup advice of `petcd doctor`, the members, charts, usage, top clients and backups.

import { session } from "./api.js";
import { fromPath, size } from "./bytes.js";
import { Charts, QUOTA_WARNING, numbers } from "./charts.js";
import { fill, h } from "./dom.js";
import { checksOf, incidentCard, setupAdvice, withCode } from "./findings.js";
import { health, whyUnavailable } from "./health.js";
import { MEMBER_HEADS, isUp, memberCells, nameOf, sorted, status, table } from "./members.js";
import { update } from "./refresh.js";
import { TopCard, UsageCard, meter } from "./usage.js";
import { count, duration, t } from "./words.js";

const card = (title, kind, body, ...tools) => h("section", { class: `card ${kind}` }, h("div", { class: "bar" }, h("h2", {}, title), tools), body);
const remark = (text) => h("p", { class: "quiet" }, text);

export class OverviewPage {
  #tiles = h("dl", { class: "tiles whole" });
  #notice = h("p", { class: "quiet whole", role: "status" });
  #incidents = h("div", { class: "incidents column whole" });
  #setup = h("div", { class: "stack" });
  #checks = h("div", { class: "stack" });
  #members = h("tbody", {});
  #backups = h("div", { class: "stack" });
  #charts = new Charts();
  #usage = new UsageCard();
  #top = new TopCard();
  #prefix = "";

  #membersCard = card(t("Members"), "members whole", [table([...MEMBER_HEADS, t("Free space")], this.#members), this.#checks]);
  /** The cards that need a login and a ready member. A card polls only while it is on the page. */
  #details = [
    h("div", { class: "column" }, this.#usage.element),
    h("div", { class: "column" }, this.#top.element, card(t("Backups"), "backups", this.#backups), card(t("Setup advice"), "setup", this.#setup)),
    this.#charts.element,
  ];
  #title = h("header", { class: "bar whole" }, h("h1", {}, t("Overview")));
  element = h("div", { class: "page overview" });

  constructor() {
    health.listen(() => this.element.isConnected && this.#draw());
  }

  /** `path` is the prefix whose usage is shown. */
  show(path) {
    this.#prefix = fromPath(path);
    this.#draw(true);
  }

  #draw(startsPolling = !this.#charts.element.isConnected) {
    const { report, error, incidents } = health;
    const members = sorted(report?.members ?? []);
    const isComplete = Boolean(report) && !error && (report.has_quorum || members.some((member) => member.db_bytes));
    fill(this.element, this.#title, this.#notice, this.#tiles, this.#incidents, members.length > 0 && this.#membersCard, isComplete && this.#details);
    update(this.#notice, whyUnavailable() || (error ? error.status > 0 && error.message : !report && t("Loading…")), report && error && ownIdentity(members));
    update(this.#tiles, report && [healthTile(report, incidents), quorumTile(report), isComplete && [databaseTile(members), backupTile(report, members)]]);
    update(this.#incidents, isolationNotice(members), incidents.map(incidentCard));
    update(this.#members, members.map((member) => h("tr", { "data-key": member.ID }, memberCells(member, health.urgent), spaceCell(member))));
    update(this.#checks, isComplete && checksOf(report));
    if (!isComplete) return;
    update(this.#setup, setupAdvice(report, () => this.#draw()));
    update(this.#backups, backupsOf(report, members));
    if (!startsPolling) return;
    this.#usage.show(this.#prefix);
    this.#charts.poller.run();
    this.#top.poller.run();
  }
}

function isolationNotice(members) {
  const isAlone = !session.isStandalone && members.length > 2 && !members.some(isUp) && members.filter((member) => member.health !== "unreachable").length === 1;
  return isAlone && h("p", { class: "notice" }, t("This member reaches no other member. If its own network or certificate is the cause, the others may still be serving: open their consoles."));
}

/** Without a login, the report has IDs or numbers in place of names. */
function ownIdentity(members) {
  if (health.ownId) return [" ", t("This member has the ID {id}.", { id: health.ownId })];
  return members.some(({ name }) => name === "#1") && [" ", t("This member is #1. The others are numbered in the order of its --join URLs.")];
}

// -- tiles ----------------------------------------------------------------------------------------

const tile = (title, value, ...details) => h("div", { class: "card" }, h("dt", {}, title), h("dd", { class: "figure" }, value), h("dd", {}, details));

function healthTile({ verdict }, incidents) {
  const [kind, text] = { healthy: ["good", t("Healthy")], warning: ["warn", t("Needs attention")] }[verdict] ?? ["bad", t("Critical")];
  return tile(t("Health"), status(kind, text), incidents.length ? count(incidents.length, "{n} incident", "{n} incidents") : t("No incidents"));
}

function quorumTile({ has_quorum: hasQuorum, voters = 0, healthy_voters: healthy = 0, failure_tolerance: tolerance = 0 }) {
  if (!hasQuorum) return tile(t("Quorum"), t("Not reachable"), session.isStandalone ? t("As seen from this machine") : t("As seen from this member"));
  if (!voters) return tile(t("Quorum"), t("Available"));
  const details = tolerance ? count(tolerance, "Tolerates {n} failure", "Tolerates {n} failures") : t("Tolerates no failure");
  return tile(t("Quorum"), t("{healthy} of {voters} voters", { healthy, voters }), details);
}

/** The member that is closest to its quota is the first to raise the NOSPACE alarm. */
function databaseTile(members) {
  // petcd compares the bytes in use with its quota, and etcd compares the whole file.
  const sizes = (member) => ({ bytes: Number((member.petcd_version ? member.db_in_use_bytes : member.db_bytes) ?? 0), ...numbers(member, ["quota_bytes"]) });
  const share = ({ bytes, quota_bytes: quota }) => (quota > 0 ? bytes / quota : 0);
  const [fullest] = members.map(sizes).sort((a, b) => share(b) - share(a) || b.bytes - a.bytes);
  if (!fullest?.bytes) return tile(t("Database size"), "–");
  const [used, quota] = [share(fullest), size(fullest.quota_bytes)];
  return tile(t("Database size"), size(fullest.bytes), used > 0 && [
    t("{percent}% of the {quota} quota", { percent: used < 0.01 ? "<1" : Math.floor(100 * used), quota }),
    meter([used > QUOTA_WARNING ? "over" : "live", Math.min(used, 1)]),
  ]);
}

const isBackupMissing = ({ findings = [] }) => findings.some(({ code }) => code === "backup_missing");

/** Return the state of the backup of one member, or of all members, or null if no finding concerns it. */
function backupProblem({ findings = [] }, memberId) {
  const found = findings.filter(({ code, kind, member_id: id }) => code.startsWith("backup_") && kind !== "setup" && (!id || !memberId || id === memberId));
  if (!found.length) return null;
  return found.some(({ severity }) => severity === "critical") ? status("bad", t("Failing")) : status("warn", t("Needs attention"));
}

function backupTile(report, members) {
  const problem = backupProblem(report);
  if (problem) return tile(t("Latest backup"), problem, t("See the incidents"));
  const ages = members.filter(({ backup }) => backup).map(({ backup }) => Number(backup.age_ms ?? 0));
  if (!ages.length) return tile(t("Latest backup"), isBackupMissing(report) ? t("None") : t("Unknown"));
  return tile(t("Latest backup"), ago(Math.min(...ages)), count(ages.length, "Continuous, on {n} member", "Continuous, on {n} members"));
}

const ago = (ms) => t("{time} ago", { time: duration(Math.max(1, ms / 1000)) });

// -- cards ----------------------------------------------------------------------------------------

const VOLUMES = { data: t("data"), wal: "WAL", backup: t("backup") };

/** The free space of a member's volumes. Volumes with the same figures share a line. */
function spaceCell({ volumes = [] }) {
  const describe = ({ free_bytes: free = 0, full_in_s: fullS }) => size(Number(free)) + (fullS ? `, ${t("full in {time}", { time: duration(Number(fullS)) })}` : "");
  const lines = [...Map.groupBy(volumes, describe)].map(([text, some]) =>
    h("div", {}, text, " ", h("small", {}, some.map(({ use }) => VOLUMES[use] ?? use).join(", "))));
  return h("td", { class: "space-left", "data-name": t("Free space") }, lines.length ? lines : "–");
}

function backupsOf(report, members) {
  const rows = members.filter(({ backup }) => backup).map((member) => {
    const { age_ms: ageMs, snapshot_unix_s: snapshotS } = numbers(member.backup, ["age_ms", "snapshot_unix_s"]);
    const state = backupProblem(report, member.ID) ?? status("good", t("Current"));
    return h("tr", { "data-key": member.ID }, h("td", {}, h("b", {}, nameOf(member))), h("td", { class: "number" }, state),
      h("td", { class: "number", "data-name": t("Last written") }, ago(ageMs)),
      h("td", { class: "number", "data-name": t("Last snapshot") }, snapshotS ? new Date(1000 * snapshotS).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" }) : "–"));
  });
  if (rows.length) return table([t("Member"), t("State"), t("Last written"), t("Last snapshot")], h("tbody", {}, rows));
  return remark(withCode(isBackupMissing(report) ? t("No member writes a continuous backup. To start one, set --backup-dir.") : t("No reachable member reports a backup.")));
}
