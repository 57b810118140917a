// The "Add a member" dialog, which ends with the complete command that starts the new member.

import { call, session } from "./api.js";
import { ask, commandBox, h, labelled, select } from "./dom.js";
import { nameOf } from "./members.js";
import { t } from "./words.js";

const METHODS = [
  ["join", t("Let the member join by itself (petcd)")],
  ["learner", t("Add a learner now, and promote it later (petcd or etcd)")],
  ["voter", t("Add a voter now (petcd or etcd)")],
];

const isSecure = (url) => url.startsWith("https:");
const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Ask for the new member's settings, and show its command. `members` is the member list. */
export async function addMember(members) {
  const joinUrls = members.flatMap((member) => member.clientURLs ?? []);
  const isLoginByCertificate = !session.user && Boolean((await call("v3/auth/status")).enabled);
  const scheme = (urls) => (urls.some(isSecure) ? "https" : "http");
  const input = (name, more) => h("input", { type: "text", name, autocomplete: "off", spellcheck: "false", ...more });
  const fields = {
    name: input("name", { placeholder: `m${members.length + 1}` }),
    client: input("client", { type: "url", placeholder: `${scheme(joinUrls)}://10.0.0.4:2379` }),
    peer: input("peer", { type: "url", placeholder: `${scheme(members.flatMap((member) => member.peerURLs))}://10.0.0.4:2380` }),
    data: input("data", { value: "/var/lib/etcd" }),
    certificates: input("certificates", { value: "/etc/etcd" }),
    password: input("password-file", { value: "/etc/etcd/join-password" }),
    identity: input("identity", { value: "/etc/etcd/root.pem" }),
    method: select(METHODS, "join", () => {}, { name: "method" }),
  };
  const checksClients = h("input", { type: "checkbox", checked: true });
  const tls = h("div", {},
    labelled(t("Certificate directory"), fields.certificates, t("Must contain server.pem, ca.pem, peer.pem and peer-ca.pem, as created by petcd init --member.")),
    h("label", { class: "check" }, checksClients, " ", t("Require client certificates")));
  const password = labelled(t("File with the password of {user}", { user: session.user }), fields.password);
  const identity = labelled(t("File with the certificate and key of a root user"), fields.identity);
  // A server certificate is often not valid for client authentication, so --join needs a client certificate.
  const needsCertificate = () => joinUrls.some(isSecure) && (checksClients.checked || isLoginByCertificate);
  const reveal = () => {
    tls.hidden = ![...joinUrls, ...members[0].peerURLs, fields.client.value, fields.peer.value].some(isSecure);
    password.hidden = fields.method.value !== "join" || !session.user;
    identity.hidden = fields.method.value !== "join" || !needsCertificate();
  };
  const body = h("div", { oninput: reveal, onchange: reveal },
    labelled(t("Name"), fields.name), labelled(t("Client URL"), fields.client), labelled(t("Peer URL"), fields.peer),
    labelled(t("Data directory"), fields.data), labelled(t("Method"), fields.method), tls, identity, password);
  reveal();

  const command = await ask(t("Add a member"), body, [[t("Continue"), "primary", async () => {
    const wanted = { ...checked(fields, members), checksClients: checksClients.checked };
    const flags = wanted.method === "join" ? joinFlags(wanted, joinUrls, needsCertificate()) : await register(wanted);
    return ["etcd", ...[...ownFlags(wanted), ...flags].map((words) => words.map(quoted).join(" "))].join(" \\\n  ");
  }]]);
  if (command) await showCommand(command, fields.method.value);
}

/** Return the values of the fields. Throws if a value is unusable. */
function checked(fields, members) {
  const wanted = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, field.value.trim()]));
  if (!/^[^\s,=]+$/.test(wanted.name)) throw new Error(t("Enter a name without spaces, commas or equals signs."));
  for (const kind of ["client", "peer"]) {
    wanted[kind] = wanted[kind].replace(/\/$/, "");
    const port = Number(/^https?:\/\/(?:[\w.-]+|\[[\da-f:.]+\]):(\d+)$/i.exec(wanted[kind])?.[1]);
    if (!(port > 0 && port < 65536)) throw new Error(t("Enter each URL with a scheme, a host and a port, such as {example}.", { example: fields[kind].placeholder }));
  }
  if (wanted.client === wanted.peer) throw new Error(t("The client URL and the peer URL need different ports."));
  if (!wanted.data) throw new Error(t("Enter a data directory."));
  const other = members.find((member) => member.name === wanted.name || member.peerURLs.includes(wanted.peer));
  if (other) throw new Error(t("Member {member} already has this name or peer URL.", { member: nameOf(other) }));
  return wanted;
}

/** A member can listen only on an IP address or on localhost. */
const listenUrl = (url) => url.replace(/\/\/(?!localhost:|[\d.]+:|\[)[^:]+/, "//0.0.0.0");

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

function joinFlags({ certificates, password, identity }, urls, needsCertificate) {
  return [
    ["--join", urls.join(",")],
    urls.some(isSecure) && ["--join-trusted-ca-file", `${certificates}/ca.pem`],
    session.user && ["--join-user", session.user, "--join-password-file", password],
    needsCertificate && ["--join-cert-file", identity, "--join-key-file", identity],
  ].filter(Boolean);
}

/** Add the member to the cluster, and return the flags that list all members. */
async function register({ name, peer, method }) {
  const { member: added, members } = await call("v3/cluster/member/add", { peerURLs: [peer], isLearner: method === "learner" });
  const all = members.flatMap((member) => member.peerURLs.map((url) => `${member.ID === added.ID ? name : nameOf(member)}=${url}`));
  return [["--initial-cluster", all.join(",")], ["--initial-cluster-state", "existing"]];
}

function showCommand(command, method) {
  const effect = {
    join: t("The cluster has not changed yet. The new member adds itself as a learner, catches up, and then becomes a voter."),
    learner: t("A learner does not count toward quorum until it has caught up and you promote it."),
    voter: t("The new member already counts toward quorum, so start it now."),
  }[method];
  const body = h("div", {}, h("p", {}, t("Run this command on the new member's host, with an empty data directory:")), commandBox(command), h("small", {}, effect));
  return ask(t("Start the new member"), body, [[t("Done"), "primary", true]], { wide: true });
}
