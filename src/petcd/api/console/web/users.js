// The users page: users, roles, permissions, and a permission checker. Users without the root role see
// only their own account and roles.

import { call, permissionsOf, readable, session } from "./api.js";
import { bytesOf, endOf, show, toBase64 } from "./bytes.js";
import { adminButton, ask, attempt, fill, h, labelled, select } from "./dom.js";
import { may } from "./permissions.js";
import { count, t } from "./words.js";

const KINDS = [["READ", t("read")], ["WRITE", t("write")], ["READWRITE", t("read and write")]];
const kindName = (kind) => KINDS.find(([each]) => each === kind)[1];

/** Describe a permission's key range in words. */
export function rangeName({ key, end }) {
  if (!end) return show(key);
  if (key === "\0" && end === "\0") return t("all keys");
  if (end === endOf(key)) return `${show(key)}…`;
  return t("{start} up to {end}", { start: show(key), end: end === "\0" ? t("the last key") : show(end) });
}

const permissionName = (permission) => `${kindName(permission.kind)}: ${rangeName(permission)}`;
const covers = ({ key, end }, wanted) => (end ? key <= wanted && (end === "\0" || wanted < end) : key === wanted);

export class UsersPage {
  #users = new Map(); // name -> roles
  #roles = new Map(); // name -> permissions
  #top = h("div", {});
  #verdict = h("p", { role: "status" });
  #userRows = h("tbody", {});
  #roleRows = h("tbody", {});

  constructor() {
    this.tried = h("input", { type: "text", placeholder: "/config/app", "aria-label": t("Key"), autocomplete: "off", oninput: () => this.#checkPermissions() });
    this.who = h("select", { "aria-label": t("User"), onchange: () => this.#checkPermissions() });
    const table = (title, rows, add) =>
      h("section", { class: "card" }, h("div", { class: "bar" }, h("h2", {}, title), add), h("div", { class: "scroll" }, h("table", {}, rows)));
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Users"))), this.#top,
      h("section", { class: "card" }, h("h2", {}, t("Check permissions")), h("div", { class: "bar" }, this.who, this.tried), this.#verdict),
      table(t("Users"), this.#userRows, adminButton(t("Add a user"), () => this.#do(addUser))),
      table(t("Roles"), this.#roleRows, adminButton(t("Add a role"), () => this.#do(addRole))));
  }

  async #do(work, ...what) {
    if (await attempt(() => work(...what, this))) await this.show();
  }

  async show() {
    await attempt(async () => {
      const { enabled = false } = await call("v3/auth/status").catch(() => ({ enabled: Boolean(session.name) }));
      await this.#read();
      this.#draw(enabled);
    });
  }

  /** Load all users and roles for root, or only the current user's roles otherwise. */
  async #read() {
    const names = (path, field) =>
      call(path).then((response) => response[field] ?? [], (error) => { if (!session.name) throw error; return null; });
    const users = (await names("v3/auth/user/list", "users")) ?? [session.name];
    this.#users = new Map(await Promise.all(users.map(async (name) => [name, (await call("v3/auth/user/get", { name })).roles ?? []])));
    const roles = (await names("v3/auth/role/list", "roles")) ?? [...this.#users.values()].flat();
    this.#roles = new Map(await Promise.all(roles.map(async (role) => [role, await permissionsOf(role)])));
  }

  #draw(isOn) {
    const text = isOn ? t("Authentication is enabled: all clients must log in.") : t("Authentication is disabled: anyone who can reach this cluster has full access.");
    const change = isOn ? adminButton(t("Disable authentication"), () => this.#do(turnOff)) : adminButton(t("Enable authentication"), () => this.#do(turnOn, this.#users), "primary");
    fill(this.#top, h("div", { class: "bar" }, h("span", {}, text, !may.administer && ` ${t("Only users with the root role can see other users and make changes here.")}`), change));
    fill(this.who, [...this.#users.keys()].map((name) => h("option", { value: name, selected: name === this.who.value }, name)));
    fill(this.#userRows, [...this.#users].map(([name, roles]) => this.#userRow(name, roles)));
    fill(this.#roleRows, [...this.#roles].map(([name, permissions]) => this.#roleRow(name, permissions)));
    this.#checkPermissions();
  }

  #chip(text, title, work) {
    return h("span", { class: "chip" }, text, h("button", { type: "button", class: "plain change admin", title, "aria-label": `${title}: ${text}`, onclick: () => this.#do(work) }, "×"));
  }

  #userRow(name, roles) {
    const chips = roles.map((role) => this.#chip(role, t("Revoke"), () => revokeRole(name, role)));
    return h("tr", {}, h("td", {}, h("b", {}, name)), h("td", {}, chips, !roles.length && h("span", { class: "quiet" }, t("no roles"))),
      h("td", { class: "end" }, adminButton(t("Grant a role"), () => this.#do(giveRole, name, [...this.#roles.keys()])), adminButton(t("Password"), () => this.#do(setPassword, name)),
        adminButton(t("Delete"), () => this.#do(remove, "user", name), "danger")));
  }

  #roleRow(role, permissions) {
    const chips = permissions.map((one) => this.#chip(permissionName(one), t("Revoke"), () => revokePermission(role, one, this.#users)));
    const all = role === "root" && h("span", { class: "quiet" }, t("full access"));
    return h("tr", {}, h("td", {}, h("b", {}, role)), h("td", {}, all, chips),
      h("td", { class: "end" }, adminButton(t("Grant a permission"), () => this.#do(allow, role)), adminButton(t("Delete"), () => this.#do(remove, "role", role, this.#users), "danger")));
  }

  /** Show whether the selected user can read and write the key, using the same rules as the cluster. */
  #checkPermissions() {
    const key = bytesOf(this.tried.value);
    const roles = this.#users.get(this.who.value) ?? [];
    const by = (kind) => roles.find((role) => role === "root" || (this.#roles.get(role) ?? []).some((one) => one.kind !== kind && covers(one, key)));
    if (!key || !this.who.value) return fill(this.#verdict, h("span", { class: "quiet" }, t("Enter a key to check whether this user can read and write it.")));
    const verdict = (word, role) => h("span", { class: `verdict ${role ? "yes" : "no"}` }, role ? t("{word} allowed by role {role}", { word, role }) : t("{word} denied", { word }));
    return fill(this.#verdict, verdict(t("read"), by("WRITE")), " ", verdict(t("write"), by("READ")));
  }
}

const text = (more = {}) => h("input", { type: "text", autocomplete: "off", required: true, ...more });
const secret = () => h("input", { type: "password", autocomplete: "new-password" });

function newPassword({ value }) {
  if (!value.trim()) throw new Error(t("Enter a password."));
  return value;
}

function addUser() {
  const [name, password] = [text(), secret()];
  const add = () => call("v3/auth/user/add", { name: name.value, password: newPassword(password) });
  return ask(t("Add a user"), h("div", {}, labelled(t("User"), name), labelled(t("Password"), password)), [[t("Add"), "primary", add]]);
}

function setPassword(name) {
  const password = secret();
  const set = () => call("v3/auth/user/changepw", { name, password: newPassword(password) });
  return ask(t("New password for {name}", { name }), labelled(t("Password"), password), [[t("Set"), "primary", set]]);
}

function giveRole(user, roles) {
  const role = select([...new Set([...roles, "root"])].map((name) => [name, name]), "", () => null);
  const give = () => call("v3/auth/user/grant", { user, role: role.value });
  return ask(t("Grant a role to {name}", { name: user }), labelled(t("Role"), role), [[t("Grant"), "primary", give]]);
}

function addRole() {
  const name = text();
  return ask(t("Add a role"), labelled(t("Name"), name), [[t("Add"), "primary", () => call("v3/auth/role/add", { name: name.value })]]);
}

/** Whether a grant alone would leave wider access on its range. `petcd.wire.grants` explains the rule. */
const needsRevoke = (held, { kind, key, end }) =>
  kind !== "READWRITE" && held.filter((one) => one.key === key).slice(1).some((one) => one.end === end && one.kind !== kind);

function allow(name) {
  const kind = select(KINDS, "READ", () => null);
  const key = text({ placeholder: "/config/", required: false });
  const isPrefix = h("input", { type: "checkbox", checked: true });
  const grant = async () => {
    const start = bytesOf(key.value);
    if (!start && !isPrefix.checked) throw new Error(t("Enter a key name."));
    const granted = { kind: kind.value, key: start || "\0", end: isPrefix.checked ? endOf(start) : "" };
    const range = { key: toBase64(granted.key), range_end: toBase64(granted.end) };
    if (needsRevoke(await permissionsOf(name), granted)) await call("v3/auth/role/revoke", { role: name, ...range });
    return call("v3/auth/role/grant", { name, perm: { permType: granted.kind, ...range } });
  };
  const hint = t("Leave empty for all keys.");
  const body = h("div", {}, labelled(t("Permission"), kind), labelled(t("Key"), key, hint), h("label", { class: "check" }, isPrefix, " ", t("Include all keys with this prefix")));
  return ask(t("Grant a permission to {name}", { name }), body, [[t("Grant"), "primary", grant]]);
}

function revokeRole(name, role) {
  const isOwn = name === session.name;
  const body = h("div", {}, h("p", {}, t("Clients that are logged in as {name} immediately lose the permissions that only this role gives them.", { name })),
    isOwn && h("p", {}, h("b", {}, t("You are logged in as this user. Without the root role, you cannot undo this change."))));
  const revoke = async () => {
    await call("v3/auth/user/revoke", { name, role });
    if (isOwn) await readable();
  };
  return ask(t("Revoke the role {role} from {name}?", { role, name }), body, [[t("Revoke"), "danger", revoke]]);
}

function holdersOf(role, users) {
  const holders = [...users.values()].filter((roles) => roles.includes(role)).length;
  return h("p", {}, count(holders, "{n} user has this role.", "{n} users have this role."));
}

function revokePermission(role, permission, users) {
  const body = h("div", {}, h("p", {}, h("code", {}, permissionName(permission))), holdersOf(role, users));
  const revoke = () => call("v3/auth/role/revoke", { role, key: toBase64(permission.key), range_end: toBase64(permission.end) });
  return ask(t("Revoke this permission from {role}?", { role }), body, [[t("Revoke"), "danger", revoke]]);
}

function remove(kind, name, users) {
  const body = kind === "user" ? { name } : { role: name };
  const note = kind === "user" ? t("Clients that are logged in as this user lose access immediately.") : t("Users with this role lose the role's permissions.");
  return ask(t("Delete {name}?", { name }), h("div", {}, h("p", {}, note), kind === "role" && holdersOf(name, users)), [[t("Delete"), "danger", () => call(`v3/auth/${kind}/delete`, body)]]);
}

/** Enable authentication. It requires a root user, which is created here if necessary. */
function turnOn(users) {
  const password = secret();
  const hasRoot = users.has("root");
  const begin = async () => {
    if (!hasRoot) await call("v3/auth/user/add", { name: "root", password: newPassword(password) });
    if (!users.get("root")?.includes("root")) await call("v3/auth/user/grant", { user: "root", role: "root" });
    await call("v3/auth/enable");
  };
  const body = h("div", {}, h("p", {}, t("All clients of this cluster will need a user name and a password.")), !hasRoot && labelled(t("Password for the new root user"), password));
  return ask(t("Enable authentication?"), body, [[t("Enable authentication"), "danger", begin]]);
}

const turnOff = () =>
  ask(t("Disable authentication?"), h("p", {}, t("Anyone who can reach this cluster will have full access.")), [[t("Disable authentication"), "danger", () => call("v3/auth/disable")]]);
