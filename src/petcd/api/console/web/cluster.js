// The cluster page: members, this member's sizes, alarms with recovery steps, and maintenance actions.
// A dialog explains each action before it runs.

import { addMember } from "./add_member.js";
import { call, lines, session } from "./api.js";
import { arrayOf, fromBase64, size } from "./bytes.js";
import { compact } from "./compaction.js";
import { adminButton, ask, attempt, button, h, note } from "./dom.js";
import { health } from "./health.js";
import { MEMBER_HEADS, hexId, memberCells, nameOf, sorted, table } from "./members.js";
import { Poller, update } from "./refresh.js";
import { t } from "./words.js";

const EVERY_MS = 3000;

export class ClusterPage {
  members = [];
  #alarms = h("div", {});
  #facts = h("dl", { class: "numbers" });
  #members = h("tbody", {});
  #fault = h("p", { class: "fault", hidden: true });
  #poller = new Poller((isCurrent) => this.#load(isCurrent), () => this.element.isConnected);

  constructor() {
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Cluster")), adminButton(t("Add a member"), () => attempt(() => this.#add()))),
      this.#fault, this.#alarms,
      h("section", { class: "card members" }, h("h2", {}, t("Members")), table([...MEMBER_HEADS, t("On disk"), t("Client and peer URLs"), ""], this.#members)),
      h("section", { class: "card" }, h("h2", {}, t("This member")), this.#facts,
        h("div", { class: "actions" }, button(t("Download a snapshot"), () => attempt(download), "admin"), this.#maintenance())));
    health.listen(() => this.element.isConnected && this.status && this.#draw());
  }

  show() {
    return this.#poller.run();
  }

  #refresh() {
    health.refresh();
    return this.#poller.run();
  }

  async #load(isCurrent) {
    try {
      // A member serves both requests without a leader.
      const [status, { members }] = await Promise.all([call("v3/maintenance/status"), call("v3/cluster/member/list", { linearizable: false })]);
      if (!isCurrent()) return 0;
      Object.assign(this, { status, members: sorted(members) });
      this.#fault.hidden = true;
      this.#draw();
    } catch (error) {
      Object.assign(this.#fault, { hidden: false, textContent: error.message });
    }
    return EVERY_MS;
  }

  #draw() {
    this.#showFacts(this.status);
    update(this.#alarms, health.urgent.filter(({ code }) => code.startsWith("alarm_")).map((finding) => this.#alarm(finding)));
    update(this.#members, this.members.map((member) => this.#row(member)));
  }

  #name(id = "0") {
    return this.members.find((member) => member.ID === id)?.name || hexId(id);
  }

  #showFacts({ header, version, dbSize = 0, dbSizeInUse = 0, leader, raftTerm }) {
    const rows = [
      [t("Name"), this.#name(header.member_id)],
      [t("Leader"), leader ? this.#name(leader) : t("none")],
      [t("Revision"), BigInt(header.revision ?? 0).toLocaleString()],
      [t("On disk"), size(Number(dbSize))],
      [t("In use"), size(Number(dbSizeInUse))],
      [t("Raft term"), BigInt(raftTerm ?? 0).toLocaleString()],
      [t("etcd version"), version],
    ];
    update(this.#facts, rows.map(([title, value]) => h("div", {}, h("dt", {}, title), h("dd", {}, value))));
  }

  #row(member) {
    const reported = { ...member, is_learner: member.isLearner, lag: -1, ...(health.of(member.ID) && { lag: 0, ...health.of(member.ID) }) };
    const isHere = member.ID === this.status.header.member_id;
    const isHealthy = reported.health === "healthy";
    const act = (text, action, kind = "") => adminButton(text, () => attempt(() => action.call(this, member)), kind);
    return h("tr", { "data-key": `${member.ID} ${member.name ?? ""}` },
      memberCells(reported, isHere && t("(this member)")),
      h("td", { class: "number", "data-name": t("On disk") }, reported.db_bytes ? size(Number(reported.db_bytes)) : "–",
        reported.db_in_use_bytes && h("span", { class: "under" }, t("{size} in use", { size: size(Number(reported.db_in_use_bytes)) }))),
      h("td", { class: "urls" }, [...(member.clientURLs ?? []), ...member.peerURLs].map((url) => h("code", {}, url))),
      h("td", { class: "end" },
        isHealthy && member.isLearner && act(t("Promote"), this.#promote),
        isHealthy && !member.isLearner && !reported.is_leader && health.report.has_quorum && act(t("Make leader"), this.#lead),
        !isHere && reported.db_bytes && act(t("Defragment"), this.#defragmentOther),
        this.members.length > 1 && act(t("Remove"), this.#remove, "danger")));
  }

  // -- alarms and recovery ----------------------------------------------------------------------------

  #alarm({ code, member_id: memberID }) {
    const member = this.#name(memberID);
    const disarm = async () => {
      await call("v3/maintenance/alarm", { action: "DEACTIVATE", memberID, alarm: "NOSPACE" });
      await this.#refresh();
    };
    const box = (...content) => h("div", { class: "alarm", "data-key": `${code} ${memberID}` }, content);
    if (code !== "alarm_nospace") {
      return box(h("b", {}, t("CORRUPT alarm: the data on {member} differs from the other members", { member })),
        h("p", {}, t("Remove the member, delete its data directory, and add it again. It then copies the data from the other members.")));
    }
    return box(h("b", {}, t("NOSPACE alarm: {member} has exceeded its quota, so writes are rejected", { member })),
      h("p", {}, t("Delete the keys that you no longer need, then run these steps in order:")),
      h("div", { class: "actions" }, this.#maintenance(), adminButton(t("Clear the alarm"), () => attempt(disarm))));
  }

  // -- maintenance ------------------------------------------------------------------------------------

  #maintenance() {
    return [
      adminButton(t("Compact history"), () => attempt(async () => compact(BigInt((await call("v3/maintenance/status")).header.revision)))),
      adminButton(t("Defragment"), () => attempt(() => this.#defragment())),
    ];
  }

  async #defragment() {
    const text = t("Defragmentation releases this member's unused disk space. An etcd member blocks all requests until it finishes; a petcd member keeps serving.");
    const start = () => call("v3/maintenance/defragment", {}, { timeoutMs: 0 });
    if (!(await ask(t("Defragment this member?"), h("p", {}, text), [[t("Defragment"), "primary", start]]))) return;
    note(t("Member defragmented."), null, "good");
    await this.#refresh();
  }

  async #defragmentOther(member) {
    const title = t("Defragment {member}?", { member: nameOf(member) });
    if (session.isStandalone) {
      const text = t("Defragmentation releases the member's unused disk space. An etcd member blocks all requests until it finishes; a petcd member keeps serving.");
      const start = () => call("console/api/defragment", { ID: member.ID }, { timeoutMs: 0 });
      if (!(await ask(title, h("p", {}, text), [[t("Defragment"), "primary", start]]))) return;
      note(t("Member defragmented."), null, "good");
      return this.#refresh();
    }
    const [url = ""] = member.clientURLs ?? [];
    const text = t("A member can only be defragmented through a direct connection. Open its console at {url}/console, or run:", { url });
    await ask(title, h("div", {}, h("p", {}, text), h("pre", {}, `etcdctl --endpoints ${url} defrag`)), [[t("Done"), "primary", true]]);
  }

  async #add() {
    await addMember(sorted((await call("v3/cluster/member/list", { linearizable: false })).members));
    await this.#refresh();
  }

  async #promote(member) {
    const text = t("The learner becomes a voting member and counts toward quorum. Promotion fails if the learner has not caught up with the leader.");
    const promote = () => call("v3/cluster/member/promote", { ID: member.ID });
    if (await ask(t("Promote {member}?", { member: nameOf(member) }), h("p", {}, text), [[t("Promote"), "primary", promote]])) await this.#refresh();
  }

  async #lead(member) {
    const text = t("Writes pause briefly, and no data is lost.");
    const move = () => call("console/api/move-leader", { targetID: member.ID });
    if (await ask(t("Make {member} the leader?", { member: nameOf(member) }), h("p", {}, text), [[t("Make leader"), "primary", move]])) await this.#refresh();
  }

  async #remove(member) {
    const voters = this.members.filter((each) => !each.isLearner && each.ID !== member.ID).length;
    const text = t("The member stops, and its data directory cannot be reused. Quorum will then require {needed} of the {voters} remaining voting members.", { voters, needed: Math.floor(voters / 2) + 1 });
    const remove = () => call("v3/cluster/member/remove", { ID: member.ID });
    if (await ask(t("Remove {member}?", { member: nameOf(member) }), h("p", {}, text), [[t("Remove"), "danger", remove]])) await this.#refresh();
  }
}

/** Download a snapshot. Each chunk becomes a Blob, which the browser can spill to disk. */
async function download() {
  const parts = [];
  note(t("Downloading the snapshot…"));
  for await (const { blob } of lines("v3/maintenance/snapshot", {})) parts.push(new Blob([arrayOf(fromBase64(blob))]));
  const link = h("a", { href: URL.createObjectURL(new Blob(parts)), download: `etcd-${new Date().toISOString().slice(0, 10)}.db` });
  link.click();
  URL.revokeObjectURL(link.href);
}
