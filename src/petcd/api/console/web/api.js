// All requests to the server: the v3 JSON API and the console's own API.
//
// If a token is rejected, the page prompts for a login and retries the request. Callers see no error,
// so users do not lose unsaved changes.

import { endOf, fromBase64, toBase64 } from "./bytes.js";
import { ApiError, Code, LoginError, incompleteResponse, isKind, noResponse, serverError } from "./errors.js";
import { toJson } from "./integers.js";
import { isChange, mode } from "./mode.js";
import { may, setPermissions } from "./permissions.js";
import { t } from "./words.js";

const ROOT = new URL("../", import.meta.url);
const TIMEOUT_MS = 12000;
const PROBE_MS = 5000;


export const session = {
  get token() { return sessionStorage.getItem("token") ?? ""; },
  get user() { return sessionStorage.getItem("user") ?? ""; },
  /** The user of `petcd console`'s certificate, while the page acts as that user. */
  certificate: "",
  /** The user whose permissions the page has. */
  get name() { return this.user || this.certificate; },
  /** Whether `petcd console` serves this page, and not a member. */
  get isStandalone() { return Boolean(sessionStorage.getItem("key")); },
  begin(user, token) {
    this.certificate = ""; // An expired login must not continue with the certificate's permissions.
    sessionStorage.setItem("user", user);
    sessionStorage.setItem("token", token);
  },
  end() {
    sessionStorage.removeItem("user");
    sessionStorage.removeItem("token");
  },
};

/** Callbacks set by main.js. `needLogin` resolves to true if the user logged in. */
export const hooks = { needLogin: async () => false };

function send(path, body, signal) {
  const headers = { "content-type": "application/json" };
  if (session.token) headers.authorization = session.token;
  if (sessionStorage.getItem("key")) headers["x-console-key"] = sessionStorage.getItem("key");
  if (session.isStandalone && !session.certificate) headers["grpc-metadata-petcd-proxied"] = "true"; // ignore the certificate
  return fetch(new URL(path, ROOT), { method: "POST", headers, body: [body].flat().map(toJson).join("\n"), signal });
}

/** Convert a network error to an ApiError. The caller's own cancellation stays as it is. */
const failure = (error, signal, create) => (signal?.aborted && signal.reason?.name !== "TimeoutError" ? error : create());

/** Convert the error of a response or of a stream's line. From etcd 3.6 on, a line has no HTTP status. */
function errorOf({ message, code, grpc_code = code, http_code }, status, isAnonymous) {
  return serverError({ code: grpc_code ?? Code.NONE, text: String(message), status: http_code ?? status, isAnonymous });
}

/** Send a request, and return its successful response, whose body is still to be read. */
async function reach(path, body, signal) {
  const isAnonymous = !session.token && body.name !== "";
  let response, text;
  try {
    response = await send(path, body, signal);
    if (response.ok) return response;
    text = await response.text();
  } catch (error) {
    throw failure(error, signal, noResponse);
  }
  const fields = parsed(text);
  const error = [fields, fields?.error].find((each) => each?.message) ?? { message: text.trim() || `HTTP ${response.status}` };
  throw errorOf(error, response.status, isAnonymous);
}

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/** Run `work`. If it needs a login, prompt for one and run it again. */
export async function withLogin(work) {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof LoginError && (await hooks.needLogin()))) throw error;
    }
  }
}

/** Send a request and return the parsed response. Throws ApiError. A request with `isBackground`
 * never prompts for a login.
 * @param {string} path
 * @param {any} body
 * @param {{signal?: AbortSignal, timeoutMs?: number, isBackground?: boolean}} options */
export async function call(path, body = {}, { signal, timeoutMs = TIMEOUT_MS, isBackground = false } = {}) {
  if (mode.isReadOnly && isChange(path, body)) throw new ApiError(t("Read-only mode is on. Nothing was changed."), Code.PERMISSION_DENIED);
  const request = async () => {
    const limit = AbortSignal.any([signal, timeoutMs && AbortSignal.timeout(timeoutMs)].filter(Boolean));
    const response = await reach(path, body, limit);
    return response.json().catch((error) => Promise.reject(failure(error, limit, incompleteResponse)));
  };
  return isBackground ? request() : withLogin(request);
}

/** Return the JSON of a member's route that needs neither a login nor a ready member, or null. */
export async function getPublic(path) {
  if (session.isStandalone) return null;
  const asked = fetch(new URL(path, ROOT), { signal: AbortSignal.timeout(TIMEOUT_MS) });
  return asked.then((response) => (response.ok ? response.json() : null)).catch(() => null);
}

/** Yield the `result` of each line of a streaming response. `body` may be a list of requests. Throws
 * ApiError if the stream ends with an error or is cut off. It never prompts for a login. */
export async function* lines(path, body, signal) {
  const isAnonymous = !session.token;
  const response = await reach(path, body, signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  try {
    for (;;) {
      const { value = "", done } = await reader.read().catch((error) => Promise.reject(failure(error, signal, incompleteResponse)));
      const parts = (rest + value).split("\n");
      rest = done ? "" : parts.pop(); // The line with an error has no newline.
      for (const part of parts.filter(Boolean)) {
        const line = parsed(part);
        if (line?.error) throw errorOf(line.error, response.status, isAnonymous);
        if (!line?.result) throw incompleteResponse();
        yield line.result;
      }
      if (done) return;
    }
  } finally {
    reader.cancel().catch(() => {}); // release the connection; browsers allow only six per host
  }
}

// -- keys -----------------------------------------------------------------------------------------

/** Convert a KeyValue. See integers.js for the types of its integers. */
export const pair = (kv) => ({
  key: fromBase64(kv.key),
  value: fromBase64(kv.value),
  created: BigInt(kv.create_revision ?? 0),
  revision: BigInt(kv.mod_revision ?? 0),
  version: BigInt(kv.version ?? 0),
  lease: kv.lease ?? "0",
});

const range = (key, end) => ({ key: toBase64(key || "\0"), ...(end && { range_end: toBase64(end) }) });

export async function read(key, end = "", more = {}, options = {}) {
  const response = await call("v3/kv/range", { ...range(key, end), ...more }, options);
  return {
    kvs: (response.kvs ?? []).map(pair),
    count: Number(response.count ?? 0),
    revision: BigInt(response.header.revision),
  };
}

/** Return a key's current value, or its value at `revision`; null if it does not exist. */
export const get = async (key, revision = 0n) => (await read(key, "", { revision })).kvs[0] ?? null;

/** Yield all key-value pairs of a range in pages, read at a single revision. */
export async function* pages(key, end, revision = 0n, limit = 200) {
  for (;;) {
    const page = await read(key, end, { revision, limit });
    revision ||= page.revision;
    if (page.kvs.length) yield page;
    if (page.count <= page.kvs.length || !end) return;
    if (!page.kvs.length) throw incompleteResponse();
    key = `${page.kvs.at(-1).key}\0`;
  }
}

export async function children(node, limit = 200) {
  const body = { ...range(node.next ?? node.start, node.end), prefix: toBase64(node.key), separator: toBase64("/"), limit };
  const response = await call("console/api/children", body);
  return {
    children: (response.children ?? []).map((child) => ({
      key: fromBase64(child.key),
      count: Number(child.count ?? 0),
      isBranch: Boolean(child.is_branch),
    })),
    next: response.next_key ? fromBase64(response.next_key) : null,
    total: Number(response.count ?? 0),
    revision: BigInt(response.header.revision),
  };
}

export async function search(span, text, inValues, signal) {
  const body = { ...range(span.next ?? span.start, span.end), text: toBase64(text), in_values: inValues };
  const response = await call("console/api/search", body, { signal });
  return {
    found: (response.found ?? []).map((one) => ({ key: fromBase64(one.key), excerpt: fromBase64(one.excerpt) })),
    next: response.next_key ? fromBase64(response.next_key) : null,
    scanned: Number(response.looked_at ?? 0),
  };
}

// -- leases ---------------------------------------------------------------------------------------

export const timeToLive = (lease, keys = false) => call("v3/lease/timetolive", { ID: lease, keys });

// -- permissions ----------------------------------------------------------------------------------

/** Return a role's permissions as a list of {kind, key, end}. */
export async function permissionsOf(role) {
  const { perm = [] } = await call("v3/auth/role/get", { role });
  return perm.map(({ permType = "READ", key, range_end }) => ({ kind: permType, key: fromBase64(key), end: fromBase64(range_end) }));
}

/** Act as the user of `petcd console`'s certificate, unless somebody is logged in. */
export async function useCertificate() {
  if (!session.isStandalone || session.user) return;
  const { user = "", host } = await call("console/api/identity").catch(() => ({}));
  session.certificate = user;
  if (!host || !["127.0.0.1", "[::1]"].includes(location.hostname)) return;
  // Only pages of `host` get the permissions. A browser that cannot reach it stays here, and needs a login.
  const there = Object.assign(new URL(location), { hostname: host, hash: `key=${sessionStorage.getItem("key")}` });
  const probe = await fetch(new URL("probe", there), { signal: AbortSignal.timeout(PROBE_MS) }).catch(() => null);
  if (probe?.status !== 204) return;
  location.replace(there);
  await new Promise(() => {});
}

/** A certificate without a user or without roles only opens the connection, so a login is needed. */
async function checkCertificate() {
  const { roles } = await call("v3/auth/user/get", { name: session.certificate }, { isBackground: true }).catch((error) => {
    if (error instanceof LoginError || isKind(error, "userNotFound", "denied")) return {};
    throw error;
  });
  if (!roles?.length) session.certificate = "";
}

/** Return the permissions of all the user's roles, or null for root or without authentication. */
async function ownPermissions() {
  if (session.certificate) await checkCertificate();
  if (!session.name) return null;
  const { enabled } = await call("v3/auth/status").catch(() => ({ enabled: true })); // before etcd 3.7, only root may ask
  if (!enabled) return null;
  const { roles = [] } = await call("v3/auth/user/get", { name: session.name });
  return roles.includes("root") ? null : (await Promise.all(roles.map(permissionsOf))).flat();
}

/** Load the user's permissions into `may`, and return the ranges that the user can read. */
export async function readable() {
  const permissions = await ownPermissions();
  setPermissions(permissions);
  if (may.read("\0", "\0")) return [{ key: "", start: "\0", end: "\0" }];
  const ranges = permissions.filter(({ kind }) => kind !== "WRITE")
    .map(({ key: start, end }) => ({ key: end === endOf(start) ? start : "", start, end, isSingle: !end }));
  return ranges.sort((a, b) => (a.start < b.start ? -1 : 1));
}
