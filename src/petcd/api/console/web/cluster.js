// The cluster page: the members, maintenance of the whole cluster, and the steps that clear a NOSPACE alarm.

import { addMember, showStartCommand } from "./add_member.js";
import { call, session } from "./api.js";
import { size } from "./bytes.js";
import { compact } from "./compaction.js";
import { startAction } from "./dialogs.js";
import { adminButton, button, h } from "./dom.js";
import { downloadSnapshot } from "./downloads.js";
import { health } from "./health.js";
import { clearAlarm, defragment, makeLeader, promote, remove } from "./member_actions.js";
import { MEMBER_HEADS, hexId, memberCells, sorted, table } from "./members.js";
import { Poller, update } from "./refresh.js";
import { t } from "./words.js";

const EVERY_MS = 3000;

export class ClusterPage {
  members = [];
  #connected = []; // the IDs of the members that this console can send a request to
  #alarms = h("div", {});
  #facts = h("dl", { class: "numbers" });
  #members = h("tbody", {});
  #fault = h("p", { class: "fault", hidden: true });
  #poller = new Poller((isCurrent) => this.#load(isCurrent), () => this.element.isConnected);

  constructor() {
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Cluster")), this.#button(t("Add a member"), addMember)),
      this.#fault, this.#alarms,
      h("section", { class: "card members" }, h("h2", {}, t("Members")), table([...MEMBER_HEADS, t("Database size"), t("Client and peer URLs"), ""], this.#members)),
      h("section", { class: "card" }, h("h2", {}, t("Whole cluster")), this.#facts,
        h("div", { class: "actions" }, button(t("Download a snapshot"), () => startAction(downloadSnapshot), "admin"), compactButton())));
    health.listen(() => this.element.isConnected && this.status && this.#draw());
  }

  show() {
    return this.#poller.run();
  }

  #refresh() {
    health.refresh();
    this.#poller.run();
  }

  async #load(isCurrent) {
    try {
      // A member serves both requests without a leader.
      const [status, { members }] = await Promise.all([call("v3/maintenance/status"), call("v3/cluster/member/list", { linearizable: false })]);
      if (!isCurrent()) return 0;
      Object.assign(this, { status, members: sorted(members) });
      if (!session.isStandalone) this.#connected = [status.header.member_id];
      this.#fault.hidden = true;
      this.#draw();
      if (session.isStandalone) this.#connected = ((await call("console/api/members")).statuses ?? []).map(({ header }) => header.member_id);
    } catch (error) {
      Object.assign(this.#fault, { hidden: false, textContent: error.message });
    }
    return EVERY_MS;
  }

  #draw() {
    this.#showFacts(this.status);
    update(this.#alarms, (health.report?.findings ?? []).filter(({ code }) => code === "alarm_nospace").map((finding) => this.#alarm(finding)));
    update(this.#members, this.members.map((member) => this.#row(member)));
  }

  #name(id = "0") {
    return this.members.find((member) => member.ID === id)?.name || hexId(id);
  }

  #showFacts({ header, version, leader, raftTerm }) {
    const rows = [
      [t("Leader"), leader ? this.#name(leader) : t("none")],
      [t("Revision"), BigInt(header.revision ?? 0).toLocaleString()],
      [t("Raft term"), BigInt(raftTerm ?? 0).toLocaleString()],
      [t("etcd version"), version],
    ];
    update(this.#facts, rows.map(([title, value]) => h("div", {}, h("dt", {}, title), h("dd", {}, value))));
  }

  #row(member) {
    const reported = { ...member, is_learner: member.isLearner, lag: -1, ...(health.of(member.ID) && { lag: 0, ...health.of(member.ID) }) };
    const isHere = !session.isStandalone && member.ID === this.status.header.member_id;
    const isHealthy = reported.health === "healthy";
    const act = (text, action, kind) => this.#button(text, () => action(member, this.members, this.#isOnlyEndpoint(member)), kind);
    return h("tr", { "data-key": `${member.ID} ${member.name ?? ""}` },
      memberCells(reported, health.urgent, isHere && t("(this member)")),
      h("td", { class: "number", "data-name": t("Database size") }, reported.db_bytes ? size(Number(reported.db_bytes)) : "–",
        reported.db_in_use_bytes && h("span", { class: "under" }, t("{size} in use", { size: size(Number(reported.db_in_use_bytes)) }))),
      h("td", { class: "urls" }, [...(member.clientURLs ?? []), ...member.peerURLs].map((url) => h("code", {}, url))),
      h("td", { class: "end" },
        !member.name && act(t("Start command"), showStartCommand),
        isHealthy && member.isLearner && act(t("Promote"), promote),
        isHealthy && !member.isLearner && !reported.is_leader && health.report.has_quorum && act(t("Make leader"), makeLeader),
        this.#connected.includes(member.ID) && reported.db_bytes && !member.isLearner && act(t("Defragment"), defragment),
        this.members.length > 1 && act(t("Remove"), remove, "danger")));
  }

  #isOnlyEndpoint({ ID }) {
    return this.#connected.length ? this.#connected.every((each) => each === ID) : this.status.header.member_id === ID;
  }

  #button(text, action, kind = "") {
    return adminButton(text, () => startAction(() => action().finally(() => this.#refresh())), kind);
  }

  #alarm({ member_id: ID }) {
    const name = this.#name(ID);
    return h("div", { class: "alarm", "data-key": ID },
      h("b", {}, t("NOSPACE alarm on {member}", { member: name })),
      h("p", {}, t("Delete the keys that you no longer need, then run these steps in order:")),
      h("div", { class: "bar" }, compactButton(),
        this.#connected.includes(ID) ? this.#button(t("Defragment"), () => defragment({ ID, name })) : h("a", { href: "#/overview" }, t("Defragment {member} with etcdctl", { member: name })),
        this.#button(t("Clear the alarm"), () => clearAlarm(ID))));
  }
}

const compactButton = () =>
  adminButton(t("Compact history"), () => startAction(async () => compact(BigInt((await call("v3/maintenance/status")).header.revision))));
