// The cluster page: members, this member's sizes and rates, alarms with recovery steps, and
// maintenance actions. A dialog explains each action before it runs.

import { call, lines } from "./api.js";
import { arrayOf, fromBase64, size } from "./bytes.js";
import { Charts } from "./charts.js";
import { ask, attempt, button, changeButton, fill, h, labelled, note } from "./dom.js";
import { t } from "./words.js";

const EVERY_MS = 3000;
const ALARMS_MS = 1500;
const name = (member) => member.name || t("not started yet");

export class ClusterPage {
  charts = new Charts();
  #alarms = h("div", {});
  #facts = h("dl", { class: "numbers" });
  #members = h("tbody", {});
  #statuses = new Map(); // by member ID, for the members that responded

  constructor() {
    const heads = [t("Name"), t("Role"), t("Version"), t("Revision"), t("On disk"), t("In use"), t("Client URLs"), t("Peer URLs"), ""].map((text) => h("th", {}, text));
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Cluster")), changeButton(t("Add a member"), () => attempt(() => this.#add()))),
      this.#alarms,
      h("section", { class: "card" }, h("h2", {}, t("This member")), this.#facts, this.charts.element,
        h("div", { class: "actions" },
          button(t("Download a snapshot"), () => attempt(download)),
          changeButton(t("Compact history"), () => attempt(() => this.#compact())),
          changeButton(t("Defragment"), () => attempt(() => this.#defragment())))),
      h("section", { class: "card" }, h("h2", {}, t("Members")), h("div", { class: "scroll" }, h("table", {}, h("thead", {}, h("tr", {}, heads)), this.#members))));
    setInterval(() => this.element.isConnected && !document.hidden && this.#refresh().catch(() => null), EVERY_MS);
  }

  show() {
    return attempt(() => this.#refresh());
  }

  async #refresh() {
    const [status, alarms, { members }] = await Promise.all([
      call("v3/maintenance/status"),
      // This request blocks without a leader. The other two are served locally.
      call("v3/maintenance/alarm", { action: "GET" }, { timeoutMs: ALARMS_MS }).catch(() => ({})),
      call("v3/cluster/member/list", { linearizable: false }),
      this.charts.refresh(),
    ]);
    Object.assign(this, { status, members });
    this.#showFacts(status);
    fill(this.#alarms, !status.leader && this.#noLeader(), (alarms.alarms ?? []).map((alarm) => this.#alarm(alarm)));
    fill(this.#members, members.map((member) => this.#row(member)));
    this.#fetchStatuses().catch(() => null);
  }

  /** Fetch the status of all members in the background, since unreachable members are slow to time out. */
  async #fetchStatuses() {
    if (this.isAsking) return;
    this.isAsking = true;
    try {
      const { statuses = [], takes_work: takesWork = false } = await call("console/api/members");
      this.takesWork = takesWork;
      this.#statuses = new Map(statuses.map((one) => [one.header.member_id, one]));
      fill(this.#members, this.members.map((member) => this.#row(member)));
    } finally {
      this.isAsking = false;
    }
  }

  #find(id) {
    return this.members.find((member) => member.ID === id);
  }

  #showFacts({ header, version, dbSize = 0, dbSizeInUse = 0, leader, raftTerm }) {
    const rows = [
      [t("Name"), name(this.#find(header.member_id) ?? {})],
      [t("Leader"), leader ? name(this.#find(leader) ?? {}) : t("none")],
      [t("Revision"), Number(header.revision ?? 0).toLocaleString()],
      [t("On disk"), size(Number(dbSize))],
      [t("In use"), size(Number(dbSizeInUse))],
      [t("Raft term"), Number(raftTerm ?? 0).toLocaleString()],
      [t("etcd version"), version],
    ];
    fill(this.#facts, rows.map(([title, value]) => h("div", {}, h("dt", {}, title), h("dd", {}, value))));
  }

  #row(member) {
    const isLeader = member.ID === this.status.leader;
    const isHere = member.ID === this.status.header.member_id;
    const role = isLeader ? t("Leader") : member.isLearner ? t("Learner") : t("Follower");
    const act = (text, action, kind = "") => changeButton(text, () => attempt(() => action.call(this, member)), kind);
    return h("tr", {},
      h("td", {}, h("b", {}, name(member)), isHere && h("span", { class: "quiet" }, ` ${t("(this member)")}`)),
      h("td", {}, h("span", { class: isLeader ? "badge" : "" }, role)),
      this.#numbers(member).map(([title, text]) => h("td", { class: "number", "data-name": title }, text)),
      h("td", { "data-name": t("Client URLs") }, (member.clientURLs ?? []).join(" ")),
      h("td", { "data-name": t("Peer URLs") }, (member.peerURLs ?? []).join(" ")),
      h("td", { class: "end" },
        member.isLearner && act(t("Promote"), this.#promote),
        !isHere && member.name && act(t("Defragment"), this.#defragmentOther),
        !isLeader && !member.isLearner && member.name && act(t("Make leader"), this.#lead),
        this.members.length > 1 && act(t("Remove"), this.#remove, "danger")));
  }

  #numbers({ ID }) {
    const status = this.#statuses.get(ID);
    return [
      [t("Version"), status?.version],
      [t("Revision"), status && Number(status.header.revision ?? 0).toLocaleString()],
      [t("On disk"), status && size(Number(status.dbSize ?? 0))],
      [t("In use"), status && size(Number(status.dbSizeInUse ?? 0))],
    ].map(([title, text]) => [title, text ?? "–"]);
  }

  // -- alarms and recovery ----------------------------------------------------------------------------

  #noLeader() {
    const needed = Math.floor(this.members.filter((member) => !member.isLearner).length / 2) + 1;
    return h("div", { class: "alarm", role: "alert" }, h("b", {}, t("The cluster has no leader")),
      h("p", {}, t("You can browse this member's keys, but writes fail. To restore quorum, start members until {needed} are running and can reach each other.", { needed })));
  }

  #alarm({ memberID, alarm }) {
    const member = name(this.#find(memberID) ?? {});
    const disarm = async () => {
      await call("v3/maintenance/alarm", { action: "DEACTIVATE", memberID, alarm });
      await this.#refresh();
    };
    if (alarm !== "NOSPACE") {
      return h("div", { class: "alarm", role: "alert" }, h("b", {}, t("CORRUPT alarm: the data on {member} differs from the other members", { member })),
        h("p", {}, t("Remove the member, delete its data directory, and add it again. It then copies the data from the other members.")));
    }
    const steps = [changeButton(t("Compact history"), () => attempt(() => this.#compact())), changeButton(t("Defragment"), () => attempt(() => this.#defragment())), changeButton(t("Clear the alarm"), () => attempt(disarm))];
    return h("div", { class: "alarm", role: "alert" }, h("b", {}, t("NOSPACE alarm: {member} has exceeded its quota, so writes are rejected", { member })),
      h("p", {}, t("Delete the keys that you no longer need, then run these steps in order:")), h("div", { class: "actions" }, steps));
  }

  // -- maintenance ------------------------------------------------------------------------------------

  async #compact() {
    const revision = Number(this.status.header.revision);
    const field = h("input", { type: "number", min: 1, max: revision, value: revision });
    const text = t("Compaction permanently discards earlier values of keys. Clients that are watching from an older revision must read the keys again. Current values are not affected.");
    const body = h("div", {}, h("p", {}, text), labelled(t("Discard history before revision"), field));
    const compact = () => call("v3/kv/compaction", { revision: field.value, physical: true }, { timeoutMs: 0 });
    if (await ask(t("Compact history"), body, [[t("Compact"), "danger", compact]])) note(t("History compacted."), null, "good");
  }

  async #defragment() {
    const text = t("Defragmentation releases this member's unused disk space. An etcd member blocks all requests until it finishes; a petcd member keeps serving.");
    const start = () => call("v3/maintenance/defragment", {}, { timeoutMs: 0 });
    if (!(await ask(t("Defragment this member?"), h("p", {}, text), [[t("Defragment"), "primary", start]]))) return;
    note(t("Member defragmented."), null, "good");
    await this.#refresh();
  }

  async #defragmentOther(member) {
    const title = t("Defragment {member}?", { member: name(member) });
    if (this.takesWork) {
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
    const url = h("input", { type: "url", placeholder: "http://10.0.0.4:2380", required: true, autofocus: true });
    const learner = h("input", { type: "checkbox", checked: true });
    const hint = t("A learner does not count toward quorum until it has caught up and you promote it.");
    const body = h("div", {}, labelled(t("Peer URL of the new member"), url), h("label", { class: "check" }, learner, " ", t("Add as a learner")), h("small", {}, hint));
    let added;
    const add = async () => {
      added = await call("v3/cluster/member/add", { peerURLs: [url.value.trim()], isLearner: learner.checked });
    };
    if (!(await ask(t("Add a member"), body, [[t("Add"), "primary", add]]))) return;
    await this.#refresh();
    const others = added.members.filter(({ ID }) => ID !== added.member.ID).flatMap((member) => member.peerURLs.map((peer) => `${member.name}=${peer}`));
    const [peer] = added.member.peerURLs;
    const start = `etcd --name NAME --initial-cluster-state existing \\\n  --initial-cluster ${[...others, `NAME=${peer}`].join(",")} \\\n  --initial-advertise-peer-urls ${peer} --listen-peer-urls ${peer}`;
    await ask(t("Start the new member"), h("div", {}, h("p", {}, t("Run this command on the new member's host, with an empty data directory. Replace NAME with a name of your choice:")), h("pre", {}, start)), [[t("Done"), "primary", true]], { wide: true });
  }

  async #promote(member) {
    const text = t("The learner becomes a voting member and counts toward quorum. Promotion fails if the learner has not caught up with the leader.");
    const promote = () => call("v3/cluster/member/promote", { ID: member.ID });
    if (await ask(t("Promote {member}?", { member: name(member) }), h("p", {}, text), [[t("Promote"), "primary", promote]])) await this.#refresh();
  }

  async #lead(member) {
    const text = t("Writes pause briefly, and no data is lost. The transfer works only if this console is connected to the current leader.");
    const move = () => call("v3/maintenance/transfer-leadership", { targetID: member.ID });
    if (await ask(t("Make {member} the leader?", { member: name(member) }), h("p", {}, text), [[t("Make leader"), "primary", move]])) await this.#refresh();
  }

  async #remove(member) {
    const voters = this.members.filter((each) => !each.isLearner && each.ID !== member.ID).length;
    const text = t("The member stops, and its data directory cannot be reused. Quorum will then require {needed} of the {voters} remaining voting members.", { voters, needed: Math.floor(voters / 2) + 1 });
    const remove = () => call("v3/cluster/member/remove", { ID: member.ID });
    if (await ask(t("Remove {member}?", { member: name(member) }), h("p", {}, text), [[t("Remove"), "danger", remove]])) await this.#refresh();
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
