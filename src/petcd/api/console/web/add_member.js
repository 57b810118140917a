// The dialogs that add a member, and that show the complete command that starts it. The cluster changes
// only with the last confirmation.

import { call, session } from "./api.js";
import { ask } from "./dialogs.js";
import { commandBox, h } from "./dom.js";
import { checkField, choiceField, required, textField } from "./fields.js";
import { effectOfAddingVoter, listMembers, showEffect } from "./member_actions.js";
import { nameOf, sorted } from "./members.js";
import { t } from "./words.js";

const METHODS = [
  ["join", t("Let the member join by itself (petcd)")],
  ["learner", t("Add a learner now, and promote it later (petcd or etcd)")],
  ["voter", t("Add a voter now (petcd or etcd)")],
];

const EFFECTS = {
  join: t("The cluster has not changed yet. The new member adds itself as a learner, catches up, and then becomes a voter."),
  learner: t("A learner does not count toward quorum until it has caught up and you promote it."),
  voter: t("The new member already counts toward quorum, so start it now."),
};

const isSecure = (url) => url.startsWith("https:");
const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** The settings of a member that this tab has added are kept, so that its command can be shown again. */
const storageName = (peer) => `new member ${peer}`;

/** Return the fields for a member's own settings. `others` are the other members, and `given` has initial values. */
function settingFields(others, given = {}) {
  const scheme = (kind) => (others.flatMap((member) => member[kind] ?? []).some(isSecure) ? "https" : "http");
  const field = (name, label, parse, more) => textField(label, (text) => parse(text.trim()), { name, ...more, ...(given[name] && { value: given[name] }) });
  const unique = (value, isSame) => {
    const other = others.find(isSame);
    if (other) throw new Error(t("Member {member} already has this name or peer URL.", { member: nameOf(other) }));
    return value;
  };
  const parseName = (name) => {
    if (!/^[^\s,=]+$/.test(name)) throw new Error(t("Enter a name without spaces, commas or equals signs."));
    return unique(name, (member) => member.name === name);
  };
  const examples = { client: `${scheme("clientURLs")}://10.0.0.4:2379`, peer: `${scheme("peerURLs")}://10.0.0.4:2380` };
  const client = field("client", t("Client URL"), (text) => parseUrl(text, examples.client), { type: "url", placeholder: examples.client });
  const parsePeer = (text) => {
    const url = given.peer ?? parseUrl(text, examples.peer);
    if (url.split("//")[1] === client.read().split("//")[1]) throw new Error(t("The client URL and the peer URL need different ports."));
    return unique(url, (member) => member.peerURLs.includes(url));
  };
  return {
    name: field("name", t("Name"), parseName, { placeholder: `m${others.length + 1}` }),
    client,
    peer: field("peer", t("Peer URL"), parsePeer, { type: "url", placeholder: examples.peer, readonly: Boolean(given.peer) }),
    data: field("data", t("Data directory"), required(t("Enter a data directory.")), { value: "/var/lib/etcd" }),
    certificates: field("certificates", t("Certificate directory"), required(t("Enter a path.")),
      { value: "/etc/etcd", hint: t("Must contain server.pem, ca.pem, peer.pem and peer-ca.pem, as created by petcd init --member.") }),
    checksClients: checkField(t("Require client certificates"), given.checksClients ?? true),
  };
}

function parseUrl(text, example) {
  const url = text.replace(/\/$/, "");
  const port = Number(/^https?:\/\/(?:[\w.-]+|\[[\da-f:.]+\]):(\d+)$/i.exec(url)?.[1]);
  if (!(port > 0 && URL.canParse(url))) throw new Error(t("Enter each URL with a scheme, a host and a port, such as {example}.", { example }));
  return url;
}

function revealTls(fields, members) {
  const urls = [...members.flatMap(({ clientURLs = [], peerURLs }) => [...clientURLs, ...peerURLs]), fields.client.input.value.trim(), fields.peer.input.value.trim()];
  fields.certificates.element.hidden = fields.checksClients.element.hidden = !urls.some(isSecure);
}

/** Ask for a new member's settings, add it if the chosen method needs that, and show its command. */
export async function addMember() {
  const members = sorted(await listMembers());
  const joinUrls = members.flatMap((member) => member.clientURLs ?? []);
  const isLoginByCertificate = !session.user && Boolean((await call("v3/auth/status")).enabled);
  const path = (label, name, value) => textField(label, (text) => required(t("Enter a path."))(text.trim()), { name, value });
  const fields = {
    method: choiceField(t("Method"), METHODS, { name: "method" }),
    ...settingFields(members),
    identity: path(t("File with the certificate and key of a root user"), "identity", "/etc/etcd/root.pem"),
    password: path(t("File with the password of {user}", { user: session.user }), "password-file", "/etc/etcd/join-password"),
  };
  const reveal = () => {
    const isJoining = fields.method.read() === "join";
    revealTls(fields, members);
    fields.password.element.hidden = !isJoining || !session.user;
    // A server certificate is often not valid for client authentication, so --join needs a client certificate.
    fields.identity.element.hidden = !isJoining || !joinUrls.some(isSecure) || !(fields.checksClients.read() || isLoginByCertificate);
  };
  const wanted = await ask({ title: t("Add a member"), fields, oninput: reveal, answers: [{ text: t("Continue"), kind: "primary", value: (values) => values }] });
  if (!wanted) return;
  if (wanted.method === "join") return showCommand(wanted, joinFlags(wanted, joinUrls), "join");
  const others = await confirmAddition(wanted, members);
  if (others) await showCommand(wanted, clusterFlags(wanted, others), wanted.method);
}

/** Add the member after a confirmation. Resolves to the other members, or to null. */
function confirmAddition(wanted, members) {
  const { name, peer, method } = wanted;
  const effect = method === "voter" ? effectOfAddingVoter(members) : { spare: Infinity, text: EFFECTS.learner };
  const othersIn = (all) => all.filter(({ peerURLs }) => !peerURLs.includes(peer));
  const action = async () => {
    const now = method === "voter" ? effectOfAddingVoter(await listMembers()) : effect;
    if (now.spare < effect.spare) throw new Error(`${t("Nothing was added, because the cluster has changed.")} ${now.text}`);
    sessionStorage.setItem(storageName(peer), JSON.stringify(wanted));
    return {
      send: async () => othersIn((await call("v3/cluster/member/add", { peerURLs: [peer], isLearner: method === "learner" })).members),
      check: () => listMembers().then((all) => othersIn(all).length < all.length && othersIn(all)),
    };
  };
  const body = [showEffect(effect), h("p", {}, t("Once it is added, you start the member with this command:")), commandBox(commandOf(wanted, clusterFlags(wanted, members)))];
  const [title, text] = method === "voter" ? [t("Add {name} as a voter?", { name }), t("Add the voter")] : [t("Add {name} as a learner?", { name }), t("Add the learner")];
  return ask({ title, body, answers: [{ text, kind: effect.spare < 0 ? "danger" : "primary", action }], wide: true });
}

/** Show the command of a member that has been added and has not started. This needs no quorum. */
export async function showStartCommand(member, members) {
  const peer = member.peerURLs.join(",");
  const others = members.filter(({ ID }) => ID !== member.ID);
  const fields = settingFields(others, { ...JSON.parse(sessionStorage.getItem(storageName(peer))), peer });
  const answers = [{ text: t("Show the command"), kind: "primary", value: (values) => values }];
  const wanted = await ask({ title: t("Settings of the new member"), fields, oninput: () => revealTls(fields, members), answers });
  if (wanted) await showCommand(wanted, clusterFlags(wanted, others), member.isLearner ? "learner" : "voter");
}

/** A member can listen only on an IP address or on localhost. */
const listenUrl = (url) => url.replace(/\/\/(?!localhost:|[\d.]+:|\[)[^:]+/g, "//0.0.0.0");

/** Return the member's own flags. Like the other functions below, this returns the words of each line. */
function ownFlags({ name, client, peer, data, certificates, checksClients }) {
  const [server, peerPem] = [`${certificates}/server.pem`, `${certificates}/peer.pem`];
  return [
    ["--name", name, "--data-dir", data],
    ["--listen-client-urls", listenUrl(client), "--advertise-client-urls", client],
    ["--listen-peer-urls", listenUrl(peer), "--initial-advertise-peer-urls", peer],
    isSecure(client) && ["--cert-file", server, "--key-file", server],
    isSecure(client) && checksClients && ["--trusted-ca-file", `${certificates}/ca.pem`, "--client-cert-auth"],
    isSecure(peer) && ["--peer-cert-file", peerPem, "--peer-key-file", peerPem],
    isSecure(peer) && ["--peer-trusted-ca-file", `${certificates}/peer-ca.pem`, "--peer-client-cert-auth"],
  ].filter(Boolean);
}

function joinFlags({ certificates, password, identity }, urls) {
  return [
    ["--join", urls.join(",")],
    urls.some(isSecure) && ["--join-trusted-ca-file", `${certificates}/ca.pem`],
    session.user && ["--join-user", session.user, "--join-password-file", password],
    identity && ["--join-cert-file", identity, "--join-key-file", identity],
  ].filter(Boolean);
}

/** Return the flags that list the other members and the new member. */
function clusterFlags({ name, peer }, others) {
  const all = [...others, { name, peerURLs: peer.split(",") }].flatMap((member) => member.peerURLs.map((url) => `${nameOf(member)}=${url}`));
  return [["--initial-cluster", all.join(",")], ["--initial-cluster-state", "existing"]];
}

const commandOf = (wanted, flags) => ["etcd", ...[...ownFlags(wanted), ...flags].map((words) => words.map(quoted).join(" "))].join(" \\\n  ");

function showCommand(wanted, flags, method) {
  const body = [h("p", {}, t("Run this command on the new member's host, with an empty data directory:")), commandBox(commandOf(wanted, flags)), h("small", {}, EFFECTS[method])];
  return ask({ title: t("Start the new member"), body, cancelText: t("Done"), wide: true });
}
