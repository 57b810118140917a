// Shows the data of petcd's recipes: services with their addresses, and queues with their jobs.
//
//     services/NAME/ADDRESS   {"Op": 0, "Addr": ADDRESS, "Metadata": ...}, attached to the service's lease
//     NAME/jobs/PRIORITY/...  jobs; NAME/claims/... claims by workers; NAME/dead/... dead-lettered jobs

import { read } from "./api.js";
import { endOf, show, textOf, toPath } from "./bytes.js";
import { h } from "./dom.js";
import { t } from "./words.js";

const SERVICES = "services/";
const SERVICES_MAX = 1000;
const QUEUES_MAX = 50;
const ADDRESSES_SHOWN = 5;
const PART = /^(.*)\/(jobs|claims|dead)\/\d+\/[^/]+$/s;

/** Return the table rows for registered services, or no rows if the user cannot read them. */
export async function services() {
  const { kvs } = await read(SERVICES, endOf(SERVICES), { limit: SERVICES_MAX }).catch(() => ({ kvs: [] }));
  const found = new Map();
  for (const kv of kvs) {
    const address = addressOf(kv.value);
    const name = kv.key.slice(SERVICES.length, kv.key.lastIndexOf("/"));
    if (address && name) found.set(name, [...(found.get(name) ?? []), { ...kv, address }]);
  }
  return [...found].map(([name, kvs]) => {
    const more = kvs.length - ADDRESSES_SHOWN;
    return h("tr", {}, h("td", {}, h("b", {}, show(name))),
      h("td", {}, kvs.slice(0, ADDRESSES_SHOWN).map(({ key, address }) => h("div", {}, h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, address)))), more > 0 && t("and {n} more", { n: more })),
      h("td", { "data-name": t("Since revision") }, Math.min(...kvs.map(({ created }) => created)).toLocaleString()));
  });
}

function addressOf(value) {
  try {
    const address = JSON.parse(textOf(value))?.Addr;
    return typeof address === "string" ? address : "";
  } catch {
    return "";
  }
}

/** Return the table rows for the queues that have a job or a claim among these keys. */
export async function jobQueues(keys) {
  const names = [...new Set(keys.map((key) => PART.exec(key)?.[1]).filter(Boolean))].sort();
  return Promise.all(names.slice(0, QUEUES_MAX).map(async (name) => {
    const [jobsAt, claimsAt, deadAt] = ["jobs", "claims", "dead"].map((part) => `${name}/${part}/`);
    const claims = await read(claimsAt, endOf(claimsAt), { keys_only: true });
    const then = { count_only: true, revision: claims.revision };
    const ofClaims = claims.kvs.map(({ key }) => read(jobsAt + key.slice(claimsAt.length), "", then)); // an expired job is deleted before its claim
    const [jobs, dead, ...held] = await Promise.all([read(jobsAt, endOf(jobsAt), then), read(deadAt, endOf(deadAt), then), ...ofClaims]);
    const taken = held.filter((job) => job.count).length;
    return h("tr", {}, h("td", {}, h("b", {}, show(name))), h("td", { "data-name": t("Waiting") }, jobs.count - taken),
      h("td", { "data-name": t("In progress") }, taken), h("td", { "data-name": t("Dead-lettered") }, dead.count));
  }));
}
