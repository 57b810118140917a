// The audit log page: the requests to one member, newest first. In `petcd console`, the user chooses the member.

import { call, session } from "./api.js";
import { bytesOf, fromBase64, show, toPath } from "./bytes.js";
import { button, fill, h, select } from "./dom.js";
import { parseJson } from "./integers.js";
import { partialList } from "./partial_list.js";
import { may } from "./permissions.js";
import { rangeName } from "./users.js";
import { language, t } from "./words.js";

const PAGE = 100;
const KEYS_SHOWN = 3;
const TYPING_MS = 250;

export class AuditPage {
  #asked = 0; // request counter; only the latest response is used
  #shown = 0;
  #memberId = "0";
  #members = h("span", {});
  #rows = h("tbody", {});
  #foot = h("div", { class: "bar", role: "status" });

  constructor() {
    const field = (name) => h("input", { type: "search", placeholder: name, "aria-label": name, autocomplete: "off", spellcheck: "false", oninput: () => this.#typed() });
    this.fields = { user: field(t("User")), key: field(t("Key")), call: field(t("Method")) };
    this.outcome = select([["", t("all results")], ["refused", t("denied or failed")]], "", () => this.show(), { "aria-label": t("Result") });
    const heads = [t("Time"), t("User"), t("Client address"), t("Method"), t("Keys"), t("Result")].map((text) => h("th", {}, text));
    this.table = h("section", { class: "card" }, h("div", { class: "bar grow several" }, Object.values(this.fields), this.outcome),
      h("div", { class: "scroll" }, h("table", { class: "audit" }, h("thead", {}, h("tr", {}, heads)), this.#rows)), this.#foot);
    this.none = h("section", { class: "card", hidden: true });
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Audit log")), this.#members, button(t("Refresh"), () => this.show())), this.none, this.table);
  }

  #typed() {
    clearTimeout(this.typing);
    this.typing = setTimeout(() => this.show(), TYPING_MS);
  }

  async show() {
    this.#shown = 0;
    this.table.hidden = false;
    this.none.hidden = true;
    fill(this.#rows);
    if (!may.administer) return this.#explain("denied");
    await this.#more(0);
    if (session.isStandalone) await this.#showMembers();
  }

  async #showMembers() {
    const { members } = await call("v3/cluster/member/list", { linearizable: false });
    const choose = (id) => { this.#memberId = id; this.show(); };
    const options = members.filter(({ name }) => name).map(({ ID, name }) => [ID, name]).sort((a, b) => a[1].localeCompare(b[1]));
    fill(this.#members, select(options, this.#memberId, choose, { "aria-label": t("Member") }));
  }

  /** Load another page of records. Each request scans a bounded part of the file. */
  async #more(before) {
    const asked = (this.#asked += 1);
    const until = this.#shown + PAGE;
    const filters = Object.fromEntries(Object.entries(this.fields).map(([name, input]) => [name, input.value]));
    fill(this.#foot, h("span", { class: "quiet" }, t("Loading…")));
    try {
      do {
        const page = await call("console/api/audit-log", { ...filters, member_id: this.#memberId, before, limit: until - this.#shown, is_refused: this.outcome.value !== "" });
        if (asked !== this.#asked || !this.element.isConnected) return; // superseded, or the user left the page
        this.#memberId = page.header?.member_id ?? this.#memberId; // `before` is an offset in this member's file
        if (page.place !== "file") return this.#explain(page.place);
        const lines = page.lines ?? [];
        this.#rows.append(...lines.map((line) => row(parseJson(line))));
        this.#shown += lines.length;
        before = Number(page.next ?? 0);
      } while (before && this.#shown < until);
      const end = this.#shown ? t("Start of the log file.") : t("No matching requests.");
      fill(this.#foot, before ? button(t("Older"), () => this.#more(before)) : h("span", { class: "quiet" }, end));
    } catch (error) {
      if (asked === this.#asked) fill(this.#foot, h("span", { class: "fault" }, error.message));
    }
  }

  /** Explain why no audit log is available, and how to enable it. */
  #explain(place) {
    const texts = {
      denied: t("Only users with the root role can read the audit log."),
      off: t("Audit logging is disabled on this member. To record client requests, start the member with this flag:"),
      stdout: t("This member writes its audit log to standard output, which the console cannot read. To view the log here, write it to a file:"),
      elsewhere: t("This page needs petcd 0.6.0 or later on the member, with its console enabled and with this flag:"),
    };
    this.table.hidden = true;
    this.none.hidden = false;
    fill(this.none, h("p", {}, texts[place]), place !== "denied" && h("pre", {}, "etcd --audit-log audit.log"));
  }
}

function row(line) {
  if (line.lost) return h("tr", {}, h("td", {}, time(line.ts)), h("td", { colspan: 5, class: "fault" }, t("{n} requests were not logged here because the disk was too slow or full.", { n: line.lost })));
  const { ts, user, certificate, remote, call: name = "", keys = [], request, outcome, error, revision_after: after } = line;
  const isFine = outcome === "OK" || outcome.startsWith("2");
  return h("tr", {}, h("td", {}, time(ts)),
    h("td", {}, h("b", {}, user || "–"), certificate && h("div", { class: "quiet" }, certificate)),
    h("td", { class: "quiet" }, remote),
    h("td", { title: name }, name.startsWith("/") ? name.slice(name.lastIndexOf("/") + 1) : name),
    h("td", {}, partialList(`audit ${ts} ${remote}`, keys, operation, KEYS_SHOWN), request && h("code", { class: "quiet" }, request)),
    h("td", {}, h("span", { class: `badge ${isFine ? "" : "gone"}` }, outcome), error && h("div", { class: "quiet" }, error),
      after && h("span", { class: "quiet" }, ` ${t("revision {n}", { n: after.toLocaleString() })}`)));
}

const time = (ts) => h("time", { datetime: ts, title: ts }, new Date(ts).toLocaleString(language));

/** Render one operation with its key or range. */
function operation(one) {
  const bytes = (field) => (`${field}_base64` in one ? fromBase64(one[`${field}_base64`]) : bytesOf(one[field] ?? ""));
  const [key, end] = [bytes("key"), bytes("range_end")];
  const name = h("code", {}, end ? rangeName({ key, end }) : show(key), one.recursive && "/…");
  return h("div", { class: one.done === false ? "quiet" : "" }, h("span", { class: "quiet" }, `${one.op} `),
    end || one.recursive ? name : h("a", { href: `#/keys/${toPath(key)}` }, name), one.done === false && ` (${t("not executed")})`);
}
