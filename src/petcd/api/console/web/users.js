// The users page: users, roles, permissions, and a permission checker. Users without the root role see
// only their own account and roles.

import { call, permissionsOf, session } from "./api.js";
import { bytesOf, endOf, show } from "./bytes.js";
import { startAction } from "./dialogs.js";
import { adminButton, fill, h } from "./dom.js";
import { Code, LoginError, nullIf } from "./errors.js";
import { may } from "./permissions.js";
import {
  KINDS, addRole, addUser, deleteRole, deleteUser, disableAuth, enableAuth, grantPermission, grantRole, revokePermission, revokeRole, setPassword,
} from "./user_actions.js";
import { t } from "./words.js";

const RETRY_MS = 3000;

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
  #isEnabled = false;
  #loads = 0;
  #status = h("p", { class: "quiet", role: "status" }, t("Loading…"));
  #content = h("div", { class: "page", hidden: true });
  #top = h("div", {});
  #verdict = h("p", { role: "status" });
  #userRows = h("tbody", {});
  #roleRows = h("tbody", {});

  constructor() {
    this.tried = h("input", { type: "text", placeholder: "/config/app", "aria-label": t("Key"), autocomplete: "off", oninput: () => this.#checkPermissions() });
    this.who = h("select", { "aria-label": t("User"), onchange: () => this.#checkPermissions() });
    const table = (title, rows, add) =>
      h("section", { class: "card" }, h("div", { class: "bar" }, h("h2", {}, title), add), h("div", { class: "scroll" }, h("table", {}, rows)));
    this.element = h("div", { class: "page users" }, h("header", { class: "bar" }, h("h1", {}, t("Users"))), this.#status, this.#content);
    fill(this.#content, this.#top,
      h("section", { class: "card" }, h("h2", {}, t("Check permissions")), h("div", { class: "bar" }, this.who, this.tried), this.#verdict),
      table(t("Users"), this.#userRows, adminButton(t("Add a user"), () => this.#do(addUser))),
      table(t("Roles"), this.#roleRows, adminButton(t("Add a role"), () => this.#do(addRole))));
  }

  /** Open a dialog with the accounts as the page shows them, and reload them afterwards. */
  #do(dialog, ...what) {
    const accounts = { isEnabled: this.#isEnabled, users: this.#users, roles: this.#roles };
    startAction(() => dialog(...what, accounts).finally(() => void this.show()));
  }

  async show() {
    const load = (this.#loads += 1);
    try {
      const { isEnabled, users, roles } = await readAccounts();
      if (load !== this.#loads) return;
      [this.#isEnabled, this.#users, this.#roles] = [isEnabled, users, roles];
      this.#draw(isEnabled);
    } catch (error) {
      if (load !== this.#loads) return;
      fill(this.#status, t("Loading…"), " ", h("span", { class: "fault" }, error.message));
      if (!(error instanceof LoginError)) setTimeout(() => load === this.#loads && this.element.isConnected && this.show(), RETRY_MS);
    }
  }

  #draw(isOn) {
    fill(this.#status);
    this.#content.hidden = false;
    const text = isOn ? t("Authentication is enabled: all clients must log in.") : t("Authentication is disabled: anyone who can reach this cluster has full access.");
    const change = isOn ? adminButton(t("Disable authentication"), () => this.#do(disableAuth)) : adminButton(t("Enable authentication"), () => this.#do(enableAuth), "primary");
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
    const chips = roles.map((role) => this.#chip(role, t("Revoke"), (accounts) => revokeRole(name, role, accounts)));
    return h("tr", {}, h("td", {}, h("b", {}, name)), h("td", {}, chips, !roles.length && h("span", { class: "quiet" }, t("no roles"))),
      h("td", { class: "end" }, adminButton(t("Grant a role"), () => this.#do(grantRole, name)), adminButton(t("Password"), () => this.#do(setPassword, name)),
        adminButton(t("Delete"), () => this.#do(deleteUser, name), "danger")));
  }

  #roleRow(role, permissions) {
    const chips = permissions.map((one) => this.#chip(permissionName(one), t("Revoke"), (accounts) => revokePermission(role, one, permissionName(one), accounts)));
    const all = role === "root" && h("span", { class: "quiet" }, t("full access"));
    return h("tr", {}, h("td", {}, h("b", {}, role)), h("td", {}, all, chips),
      h("td", { class: "end" }, adminButton(t("Grant a permission"), () => this.#do(grantPermission, role)), adminButton(t("Delete"), () => this.#do(deleteRole, role), "danger")));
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

/** Load all users and roles for root, or only the current user's roles otherwise. */
async function readAccounts() {
  const { enabled = false } = await call("v3/auth/status").catch((error) => {
    // Before etcd 3.7, only root may ask. etcd 3.4 lacks the method.
    if (error.code !== Code.PERMISSION_DENIED && error.code !== Code.UNIMPLEMENTED) throw error;
    return { enabled: Boolean(session.name) };
  });
  const list = (path, field) => call(path).then((response) => response[field] ?? [], nullIf("denied"));
  const names = (await list("v3/auth/user/list", "users")) ?? [session.name];
  const users = new Map(await Promise.all(names.map(async (name) => [name, (await call("v3/auth/user/get", { name })).roles ?? []])));
  const roleNames = (await list("v3/auth/role/list", "roles")) ?? [...users.values()].flat();
  const roles = new Map(await Promise.all(roleNames.map(async (role) => [role, await permissionsOf(role)])));
  return { isEnabled: enabled, users, roles };
}
