// How the overview and the cluster page display a member.

import { h } from "./dom.js";
import { t } from "./words.js";

const STATES = {
  healthy: ["good", t("Healthy")],
  lagging: ["warn", t("Lagging")],
  failing: ["bad", t("Failing")],
  no_leader: ["bad", t("No leader")],
  unreachable: ["bad", t("Unreachable")],
  waiting: ["warn", t("Waiting")],
  not_started: ["", t("Not started")],
};

/** Format a member ID as etcdctl does. */
export const hexId = (id = 0) => BigInt(id).toString(16);
export const nameOf = (member) => member.name || hexId(member.ID);

/** Whether a member of the health report follows a leader, or leads, and has not failed its health check. */
export const isUp = (member) => ["healthy", "lagging", "unknown"].includes(member.health);

/** Sort members by name, so that m2 precedes m10. Members that have not started come last. */
export const sorted = (members) => members.toSorted((a, b) =>
  !a.name - !b.name || nameOf(a).localeCompare(nameOf(b), "en", { numeric: true }));

/** A colored dot with a text. `kind` is "good", "warn", "bad" or "". */
export const status = (kind, text) => h("span", { class: `status ${kind}` }, text);

export const MEMBER_HEADS = [t("Member"), t("Role"), t("Health"), t("Lag"), t("Version")];

/** Return the cells under `MEMBER_HEADS` for a member of the health report. `remark` follows the name.
 * A member that one of the `incidents` names is not shown as healthy. */
export function memberCells(member, incidents, remark = "") {
  const { is_leader: isLeader, is_learner: isLearner, petcd_version: petcd, etcd_version: etcd, lag = 0 } = member;
  const isNamed = member.health === "healthy" && incidents.some(({ member_id: id }) => id && id === member.ID);
  const state = isNamed ? ["warn", t("Needs attention")] : STATES[member.health] ?? ["", t("Unknown")];
  const role = isLearner ? t("Learner") : isLeader && isUp(member) ? t("Leader") : isUp(member) ? t("Follower") : t("Voter");
  return [
    h("td", {}, h("b", {}, nameOf(member)), remark && h("small", {}, ` ${remark}`), member.ID && nameOf(member) !== hexId(member.ID) && h("code", { class: "under" }, hexId(member.ID))),
    h("td", { class: "number" }, h("span", { class: isLeader && isUp(member) ? "role" : "" }, role)),
    h("td", { class: "number" }, status(...state),
      member.health === "waiting" && h("span", { class: "under reason" }, member.reason || member.state)),
    h("td", { class: "number", "data-name": t("Lag"), title: t("Committed entries that the member has not applied yet") }, Number(lag) < 0 ? "–" : Number(lag).toLocaleString()),
    h("td", { class: "number", title: etcd && `etcd ${etcd}` }, petcd ? `petcd ${petcd}` : etcd ? `etcd ${etcd}` : "–"),
  ];
}

export const table = (heads, body, kind = "") =>
  h("div", { class: "scroll" }, h("table", { class: kind }, h("thead", {}, h("tr", {}, heads.map((text) => h("th", {}, text)))), body));
