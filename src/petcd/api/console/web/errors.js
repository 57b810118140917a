// The errors of requests. Callers decide by an error's `code` or `kind`, and never by its message,
// which is translated and can contain the names of keys and users.
//
// The protocol gives several errors the same gRPC code, and tells them apart by fixed strings, as
// `petcd.api.errors` lists them. KINDS is the only place that compares those strings.

import { language, t } from "./words.js";

export const Code = Object.freeze({
  NONE: 0, CANCELLED: 1, UNKNOWN: 2, INVALID_ARGUMENT: 3, DEADLINE_EXCEEDED: 4, NOT_FOUND: 5, PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8, FAILED_PRECONDITION: 9, OUT_OF_RANGE: 11, UNIMPLEMENTED: 12, INTERNAL: 13, UNAVAILABLE: 14,
  DATA_LOSS: 15, UNAUTHENTICATED: 16,
});

const TIMED_OUT = t("The request timed out. The cluster may have lost its quorum.");
const TOO_LARGE = t("The request exceeds the server's size limit.");
const LOG_IN = t("Log in to continue.");

/**
 * For each kind of error: its code, its message, and the strings of the protocol without their prefix.
 * @satisfies {Record<string, [number, string, ...string[]]>}
 */
const KINDS = {
  invalidToken: [Code.UNAUTHENTICATED, LOG_IN, "invalid auth token"],
  outdatedToken: [Code.INVALID_ARGUMENT, LOG_IN, "revision of auth store is old", "revision in header is old"],
  noUser: [Code.INVALID_ARGUMENT, t("Enter a name."), "user name is empty"],
  denied: [Code.PERMISSION_DENIED, t("Permission denied. Ask an administrator for a role with the required permission."), "permission denied"],
  loginFailed: [Code.INVALID_ARGUMENT, t("The user name or the password is wrong."), "authentication failed, invalid user ID or password"],
  authDisabled: [Code.FAILED_PRECONDITION, t("Authentication is disabled, so no login is needed."), "authentication is not enabled"],
  userExists: [Code.FAILED_PRECONDITION, t("A user with this name already exists."), "user name already exists"],
  userNotFound: [Code.FAILED_PRECONDITION, t("This user does not exist."), "user name not found"],
  roleExists: [Code.FAILED_PRECONDITION, t("A role with this name already exists."), "role name already exists"],
  roleNotFound: [Code.FAILED_PRECONDITION, t("This role does not exist."), "role name not found"],
  roleNotGranted: [Code.FAILED_PRECONDITION, t("The user does not have this role."), "role is not granted to the user"],
  permissionNotGranted: [Code.FAILED_PRECONDITION, t("The role does not have this permission."), "permission is not granted to the role"],
  needsRoot: [Code.FAILED_PRECONDITION, t("Authentication needs the user root with the role root."), "root user does not exist", "root user does not have root role"],
  protectsRoot: [Code.INVALID_ARGUMENT, t("While authentication is enabled, the user root and its role root cannot be removed."), "invalid auth management"],
  compacted: [Code.OUT_OF_RANGE, t("The history at that revision has been compacted, and is no longer available."), "mvcc: required revision has been compacted"],
  futureRevision: [Code.OUT_OF_RANGE, t("The cluster has not reached that revision. It may have been restored from a backup."), "mvcc: required revision is a future revision"],
  noSpace: [Code.RESOURCE_EXHAUSTED, t("The database has reached its quota. Compact and defragment, then clear the alarm."), "mvcc: database space exceeded"],
  corrupt: [Code.DATA_LOSS, t("The cluster has a CORRUPT alarm. The overview shows what to do."), "corrupt cluster"],
  tooLarge: [Code.INVALID_ARGUMENT, TOO_LARGE, "request is too large"],
  tooManyOperations: [Code.INVALID_ARGUMENT, t("The transaction exceeds the server's limit on operations."), "too many operations in txn request"],
  tooManyRequests: [Code.RESOURCE_EXHAUSTED, t("The server is overloaded. Try again later."), "too many requests"],
  leaseNotFound: [Code.NOT_FOUND, t("The lease has expired or was revoked."), "requested lease not found"],
  leaseExists: [Code.FAILED_PRECONDITION, t("A lease with this ID already exists."), "lease already exists"],
  noLeader: [Code.UNAVAILABLE, t("The member has no leader, so reads and writes fail until the quorum is restored."), "no leader"],
  timedOut: [Code.UNAVAILABLE, TIMED_OUT, "request timed out", "request timed out, possibly due to previous leader failure",
    "request timed out, possibly due to connection lost", "request timed out, waiting for the applied index took too long"],
  leaderChanged: [Code.UNAVAILABLE, t("The leader changed during the request."), "leader changed"],
  stopped: [Code.UNAVAILABLE, t("The member is stopping."), "server stopped"],
  learner: [Code.UNAVAILABLE, t("A learner does not serve this request. Open the console of a voting member."), "rpc not supported for learner"],
  unhealthy: [Code.UNAVAILABLE, t("The change would endanger the quorum, because some members are not connected or have only just connected."), "unhealthy cluster"],
  notEnoughStarted: [Code.FAILED_PRECONDITION, t("Too few started members would remain for a quorum."), "re-configuration failed due to not enough started members"],
  memberNotFound: [Code.NOT_FOUND, t("This member is no longer in the cluster."), "member not found"],
  peerUrlExists: [Code.FAILED_PRECONDITION, t("Another member already has this peer URL."), "Peer URLs already exists"],
  tooManyLearners: [Code.FAILED_PRECONDITION, t("The cluster allows no further learner. Promote or remove a learner first."), "too many learner members in cluster"],
  notLearner: [Code.FAILED_PRECONDITION, t("This member is already a voter."), "can only promote a learner member"],
  learnerBehind: [Code.FAILED_PRECONDITION, t("The learner has not caught up with the leader yet. Try again later."), "can only promote a learner member which is in sync with leader"],
  badTransferee: [Code.FAILED_PRECONDITION, t("Only a voting member can become the leader."), "bad leader transferee"],
  transferTimedOut: [Code.UNKNOWN, t("The leadership transfer timed out."), "request timed out, leader transfer took too long"],
};

/** @typedef {keyof typeof KINDS} Kind */

/** The server gives these errors before it proposes a write, although their code suggests a failure. */
const REJECTIONS = ["noLeader", "learner", "unhealthy", "corrupt"];
/** @type {number[]} */
const FAILURES = [Code.CANCELLED, Code.UNKNOWN, Code.DEADLINE_EXCEEDED, Code.INTERNAL, Code.UNAVAILABLE, Code.DATA_LOSS];
const CONTENT_TOO_LARGE = 413;

/**
 * Introduces an error of no known kind on a page that is not in the server's language.
 * @type {Record<number, string>}
 */
const SUMMARIES = {
  [Code.INVALID_ARGUMENT]: t("The request is not valid"),
  [Code.PERMISSION_DENIED]: t("The request is not permitted"),
  [Code.RESOURCE_EXHAUSTED]: t("The request exceeds a limit"),
  [Code.FAILED_PRECONDITION]: t("The cluster's state does not allow the request"),
  [Code.UNIMPLEMENTED]: t("The server does not support the request"),
  [Code.UNAVAILABLE]: t("The server is unavailable"),
};

export class ApiError extends Error {
  /**
   * @param {string} message In the page's language.
   * @param {number} code The gRPC code, or NONE if the response had none.
   * @param {number} status The HTTP status, or 0 if no complete response arrived.
   * @param {Kind | ""} kind
   */
  constructor(message, code = Code.NONE, status = 0, kind = "") {
    super(message);
    this.code = code;
    this.status = status;
    this.kind = kind;
  }
}

/** The request needs a login. */
export class LoginError extends ApiError {}

/**
 * Return whether a write may have been applied despite `error`.
 * @param {unknown} error
 */
export function mayHaveApplied(error) {
  if (!(error instanceof ApiError)) return false;
  if (error.code === Code.NONE) return error.status === 0 || error.status === 408 || error.status >= 500;
  return FAILURES.includes(error.code) && !REJECTIONS.includes(error.kind);
}

/**
 * Return whether `error` is an ApiError of one of these kinds.
 * @param {unknown} error
 * @param {...Kind} kinds
 */
export const isKind = (error, ...kinds) => error instanceof ApiError && kinds.some((kind) => kind === error.kind);

/**
 * Return a rejection handler that turns errors of these kinds into null.
 * @param {...Kind} kinds
 * @returns {(error: unknown) => null}
 */
export const nullIf = (...kinds) => (error) => {
  if (isKind(error, ...kinds)) return null;
  throw error;
};

/**
 * etcd sends some of its errors with the code UNKNOWN, depending on its version and on the method.
 * @param {number} code
 * @param {string} text
 * @returns {Kind | ""}
 */
function kindOf(code, text) {
  if (code === Code.RESOURCE_EXHAUSTED && /^grpc: [a-z ]+ larger than max \(/.test(text)) return "tooLarge";
  const string = text.replace(/^(etcdserver|auth): /, "");
  const found = Object.entries(KINDS).find(([, [own, , ...strings]]) => (code === own || code === Code.UNKNOWN) && strings.includes(string));
  return /** @type {Kind | undefined} */ (found?.[0]) ?? "";
}

/**
 * Convert the error that a server has sent.
 * @param {{code: number, text: string, status: number, isAnonymous: boolean}} response `isAnonymous`
 *   is true if the request had no token and no empty name. Only then does an empty user name refer to the caller.
 */
export function serverError({ code, text, status, isAnonymous }) {
  const kind = status === CONTENT_TOO_LARGE ? "tooLarge" : kindOf(code, text);
  const ownCode = kind ? KINDS[kind][0] : code;
  if (ownCode === Code.UNAUTHENTICATED || kind === "outdatedToken" || (kind === "noUser" && isAnonymous)) return new LoginError(LOG_IN, ownCode, status, kind);
  if (kind) return new ApiError(KINDS[kind][1], ownCode, status, kind);
  const reason = text.replace(/^etcdserver: /, "");
  return new ApiError(language === "en" ? reason : `${SUMMARIES[code] ?? t("The request failed")} (${reason})`, code, status);
}

/**
 * Convert the `cancel_reason` of a watch. The protocol gives that error only as text.
 * @param {string} reason
 */
export const cancelError = (reason) =>
  serverError({ code: Code.UNKNOWN, text: reason.replace(/^rpc error: code = \w+ desc = /, ""), status: 200, isAnonymous: true });

export const noResponse = () => new ApiError(t("The server is not responding."));
export const incompleteResponse = () => new ApiError(t("The connection closed before the response was complete."));
