// The dialogs that change users, roles and authentication. A step that could lock root or the current
// user out says so first.

import { call, permissionsOf, readable, session } from "./api.js";
import { bytesOf, endOf, toBase64 } from "./bytes.js";
import { ask, warning } from "./dialogs.js";
import { h, note } from "./dom.js";
import { LoginError, isKind, nullIf } from "./errors.js";
import { checkField, choiceField, newPasswordFields, required, textField } from "./fields.js";
import { count, t } from "./words.js";

/** @import { Answer } from "./dialogs.js" */
/** @typedef {{kind: string, key: string, end: string}} Permission */
/**
 * What the page showed when the user clicked.
 * @typedef {object} Accounts
 * @property {boolean} isEnabled Whether authentication is enabled.
 * @property {Map<string, string[]>} users The roles of each user.
 * @property {Map<string, Permission[]>} roles
 */

export const KINDS = [["READ", t("read")], ["WRITE", t("write")], ["READWRITE", t("read and write")]];

/** @param {string} text */
const paragraph = (text) => h("p", {}, text);

/**
 * @param {string} name
 * @returns {Promise<string[] | null>} Null if the user does not exist.
 */
const rolesOf = (name) => call("v3/auth/user/get", { name }).then(({ roles = [] }) => roles, nullIf("userNotFound"));

/** @param {string} role */
const hasRole = async (role) => Boolean(await permissionsOf(role).catch(nullIf("roleNotFound")));

/** etcd 3.5 and 3.6 reject the request without a login, which also answers it. */
const isAuthEnabled = () => call("v3/auth/status", {}, { isBackground: true }).then(({ enabled }) => Boolean(enabled), (error) => {
  if (error instanceof LoginError || isKind(error, "denied")) return true;
  throw error;
});

/**
 * A field for a name that is not in `taken`.
 * @param {string} label
 * @param {Map<string, unknown>} taken
 * @param {string} message
 */
const newNameField = (label, taken, message) => textField(label, (name) => {
  if (taken.has(required(t("Enter a name."))(name))) throw new Error(message);
  return name;
});

/**
 * Explain why the cluster would reject a change to root.
 * @param {string} title
 */
const keepRoot = (title) => ask({
  title,
  body: paragraph(t("While authentication is enabled, the user root and its role root cannot be removed, because nobody could administer the cluster then. Disable authentication first.")),
});

/** @param {Accounts} accounts */
export function addUser({ users }) {
  const fields = { name: newNameField(t("User"), users, t("A user with this name already exists.")), ...newPasswordFields(t("Password")) };
  /** @type {Answer["action"]} */
  const action = ({ name, password }) => ({ send: () => call("v3/auth/user/add", { name, password }), check: () => rolesOf(name) });
  return ask({ title: t("Add a user"), fields, answers: [{ text: t("Add"), kind: "primary", action }] });
}

/**
 * @param {string} name
 * @param {Accounts} accounts
 */
export function setPassword(name, { isEnabled }) {
  const body = [
    name === "root" && warning(t("Keep this password safe. Without it, only another user with the root role can administer the cluster.")),
    isEnabled && paragraph(name === session.user ? t("You are logged in as this user, and will need the new password to continue.")
      : t("Clients that log in as this user need the new password from now on.")),
  ];
  /** @type {Answer["action"]} */
  const action = ({ password }) => ({
    send: () => call("v3/auth/user/changepw", { name, password }),
    // Only a login can test a password, and logins need authentication.
    check: isEnabled ? () => call("v3/auth/authenticate", { name, password }, { isBackground: true }).catch(nullIf("loginFailed")) : undefined,
    report: () => note(t("The password of {name} was changed.", { name }), null, "good"),
  });
  return ask({ title: t("New password for {name}", { name }), body, fields: newPasswordFields(t("Password")), answers: [{ text: t("Set"), kind: "primary", action }] });
}

/**
 * @param {string} name
 * @param {Accounts} accounts
 */
export function deleteUser(name, { isEnabled }) {
  if (isEnabled && name === "root") return keepRoot(t("root cannot be deleted now"));
  const body = [paragraph(t("Clients that are logged in as this user lose access immediately.")),
    isEnabled && name === session.name && warning(t("You are logged in as this user, and will be locked out."))];
  const action = () => ({ send: () => call("v3/auth/user/delete", { name }), check: async () => !(await rolesOf(name)) });
  return ask({ title: t("Delete {name}?", { name }), body, answers: [{ text: t("Delete"), kind: "danger", action }] });
}

/**
 * @param {string} user
 * @param {Accounts} accounts
 */
export function grantRole(user, { roles }) {
  const fields = { role: choiceField(t("Role"), [...new Set([...roles.keys(), "root"])].map((name) => [name, name])) };
  /** @type {Answer["action"]} */
  const action = ({ role }) => ({ send: () => call("v3/auth/user/grant", { user, role }), check: async () => (await rolesOf(user))?.includes(role) });
  return ask({ title: t("Grant a role to {name}", { name: user }), fields, answers: [{ text: t("Grant"), kind: "primary", action }] });
}

/**
 * @param {string} name
 * @param {string} role
 * @param {Accounts} accounts
 */
export async function revokeRole(name, role, { isEnabled }) {
  if (isEnabled && name === "root" && role === "root") return keepRoot(t("The role root cannot be revoked from root now"));
  const isOwn = name === session.name;
  const body = [paragraph(t("Clients that are logged in as {name} immediately lose the permissions that only this role gives them.", { name })),
    isOwn && role === "root" && warning(t("You are logged in as this user. Without the root role, you cannot undo this change."))];
  const action = () => ({ send: () => call("v3/auth/user/revoke", { name, role }), check: async () => !(await rolesOf(name))?.includes(role) });
  const isDone = await ask({ title: t("Revoke the role {role} from {name}?", { role, name }), body, answers: [{ text: t("Revoke"), kind: "danger", action }] });
  if (isDone && isOwn) await readable();
}

/** @param {Accounts} accounts */
export function addRole({ roles }) {
  const fields = { name: newNameField(t("Name"), roles, t("A role with this name already exists.")) };
  /** @type {Answer["action"]} */
  const action = ({ name }) => ({ send: () => call("v3/auth/role/add", { name }), check: () => hasRole(name) });
  return ask({ title: t("Add a role"), fields, answers: [{ text: t("Add"), kind: "primary", action }] });
}

/**
 * @param {string} role
 * @param {Accounts["users"]} users
 */
function holdersOf(role, users) {
  const holders = [...users.values()].filter((roles) => roles.includes(role)).length;
  return paragraph(count(holders, "{n} user has this role.", "{n} users have this role."));
}

/**
 * @param {string} role
 * @param {Accounts} accounts
 */
export function deleteRole(role, { isEnabled, users }) {
  if (isEnabled && role === "root") return keepRoot(t("root cannot be deleted now"));
  const body = [paragraph(t("Users with this role lose the role's permissions.")), holdersOf(role, users)];
  const action = () => ({ send: () => call("v3/auth/role/delete", { role }), check: async () => !(await hasRole(role)) });
  return ask({ title: t("Delete {name}?", { name: role }), body, answers: [{ text: t("Delete"), kind: "danger", action }] });
}

/** @param {Permission} permission */
const rangeOf = ({ key, end }) => ({ key: toBase64(key), range_end: toBase64(end) });

/**
 * Return the kinds of a role's permissions on exactly this range.
 * @param {string} role
 * @param {Permission} range
 * @returns {Promise<string[]>}
 */
const kindsOn = async (role, { key, end }) =>
  (await permissionsOf(role)).filter((/** @type {Permission} */ one) => one.key === key && one.end === end).map((/** @type {Permission} */ one) => one.kind);

/**
 * Whether a grant alone would leave wider access on its range. `petcd.wire.grants` explains the rule.
 * @param {Permission[]} held
 * @param {Permission} granted
 */
const needsRevoke = (held, { kind, key, end }) =>
  kind !== "READWRITE" && held.filter((one) => one.key === key).slice(1).some((one) => one.end === end && one.kind !== kind);

/** @param {string} name */
export function grantPermission(name) {
  const isPrefix = checkField(t("Include all keys with this prefix"), true);
  const parseKey = (/** @type {string} */ text) => {
    if (!text && !isPrefix.read()) throw new Error(t("Enter a key name."));
    return bytesOf(text);
  };
  const fields = { kind: choiceField(t("Permission"), KINDS), key: textField(t("Key"), parseKey, { placeholder: "/config/", hint: t("Leave empty for all keys.") }), isPrefix };
  /** @type {Answer["action"]} */
  const action = (values) => {
    const granted = { kind: values.kind, key: values.key || "\0", end: values.isPrefix ? endOf(values.key) : "" };
    return {
      async send() {
        if (needsRevoke(await permissionsOf(name), granted)) await call("v3/auth/role/revoke", { role: name, ...rangeOf(granted) });
        return call("v3/auth/role/grant", { name, perm: { permType: granted.kind, ...rangeOf(granted) } });
      },
      check: async () => (await kindsOn(name, granted)).includes(granted.kind) && !needsRevoke(await permissionsOf(name), granted),
    };
  };
  return ask({ title: t("Grant a permission to {name}", { name }), fields, answers: [{ text: t("Grant"), kind: "primary", action }] });
}

/**
 * @param {string} role
 * @param {Permission} permission
 * @param {string} description
 * @param {Accounts} accounts
 */
export function revokePermission(role, permission, description, { users }) {
  const body = [h("p", {}, h("code", {}, description)), holdersOf(role, users)];
  const action = () => ({ send: () => call("v3/auth/role/revoke", { role, ...rangeOf(permission) }), check: async () => !(await kindsOn(role, permission)).length });
  return ask({ title: t("Revoke this permission from {role}?", { role }), body, answers: [{ text: t("Revoke"), kind: "danger", action }] });
}

/**
 * Enable authentication. It requires a root user, which is created here if necessary.
 * @param {Accounts} accounts
 */
export function enableAuth({ users }) {
  const hasRoot = users.has("root");
  let mayHaveCreated = false; // in an earlier attempt, whose password may have been another one
  const createRoot = async (/** @type {string} */ password) => {
    const exists = await rolesOf("root");
    if (exists && !mayHaveCreated) throw new Error(t("Another client has created the user root. Close this dialog, and start again."));
    mayHaveCreated = true;
    await call(exists ? "v3/auth/user/changepw" : "v3/auth/user/add", { name: "root", password });
  };
  /** @type {Answer["action"]} */
  const action = ({ password }) => ({
    async send() {
      if (!hasRoot) await createRoot(password);
      await call("v3/auth/user/grant", { user: "root", role: "root" });
      return call("v3/auth/enable");
    },
    check: isAuthEnabled,
  });
  const body = [paragraph(t("All clients of this cluster will need a user name and a password.")),
    warning(hasRoot ? t("You will need root's existing password or certificate. Without it, you are locked out. If you are not sure, cancel and set a new password for root first.")
      : t("Keep this password safe. Without it, only another user with the root role can administer the cluster."))];
  const fields = hasRoot ? {} : newPasswordFields(t("Password for the new root user"));
  return ask({ title: t("Enable authentication?"), body, fields, answers: [{ text: t("Enable authentication"), kind: "danger", action }] });
}

export function disableAuth() {
  const action = () => ({ send: () => call("v3/auth/disable"), check: async () => !(await isAuthEnabled()) });
  const body = paragraph(t("Anyone who can reach this cluster will have full access."));
  return ask({ title: t("Disable authentication?"), body, answers: [{ text: t("Disable authentication"), kind: "danger", action }] });
}
