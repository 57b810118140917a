"""Chooses the member that `etcdctl snapshot save` reads.

A member that completes a linearizable read has applied every write that was acknowledged before the
read. Its snapshot therefore has all writes from before the command. A status alone would not prove
that, because a partitioned member can still report a leader. A single endpoint is used even if
the read fails, as in etcd, because a recovery from quorum loss starts with a survivor's snapshot.
"""

from contextlib import closing, suppress

from petcd.base.terminal_text import escaped
from petcd.cli.ctl.exits import INTERRUPTED, CommandError
from petcd.cli.ctl.session import Session, decode
from petcd.client import methods
from petcd.client.errors import ClientError, DeadlineExceeded
from petcd.wire.codec import Message
from petcd.wire.kv import RangeRequest
from petcd.wire.maintenance import StatusRequest, StatusResponse

PROBE_TIMEOUT_S = 5.0
"""`--command-timeout` can be too long for a probe, because it must cover the download."""


def choose_endpoint(session: Session) -> str:
    """Return the only endpoint, or the first that is healthy and current. Raises CommandError."""
    endpoints = list(dict.fromkeys(session.endpoint_texts))
    if len(endpoints) == 1:
        _catch_up(session, endpoints[0])
        return endpoints[0]
    statuses = {}
    for endpoint in endpoints:
        try:
            body = _probe(session, endpoint, methods.STATUS, StatusRequest())
            statuses[endpoint] = decode(StatusResponse, body)
        except ClientError as error:
            _skip(session, endpoint, _reason(error))
    if len({status.header.cluster_id for status in statuses.values() if status.header}) > 1:
        text = "the endpoints belong to different clusters; pass --endpoints of only one cluster"
        raise CommandError(INTERRUPTED, text)
    for endpoint, status in statuses.items():
        if not (problem := _problem(session, endpoint, status)):
            return endpoint
        _skip(session, endpoint, f"{problem} (applied index {status.raftAppliedIndex})")
    raise CommandError(
        INTERRUPTED,
        "no endpoint is healthy and current; to save a member's data even if it is outdated, "
        "pass only that member in --endpoints",
    )


def _catch_up(session: Session, endpoint: str) -> None:
    """Let the member apply all acknowledged writes, or tell the user that it cannot."""
    with suppress(ClientError):  # The download reports an unreachable member.
        status = decode(StatusResponse, _probe(session, endpoint, methods.STATUS, StatusRequest()))
        if problem := _problem(session, endpoint, status):
            session.warn(escaped(f"the snapshot of {endpoint} may be outdated: {problem}"))


def _problem(session: Session, endpoint: str, status: StatusResponse) -> str:
    """Return why the member is unsuitable, or "". A NOSPACE alarm does not affect the data."""
    own = f"memberID:{status.header.member_id if status.header else 0}"
    if any({own, "alarm:CORRUPT"} <= set(text.split(" ")) for text in status.errors):
        return "the member has a CORRUPT alarm"
    if status.isLearner:
        return "the member is a learner"
    try:
        _probe(session, endpoint, methods.RANGE, RangeRequest(key=b"health", count_only=True))
    except ClientError as error:
        return _reason(error)
    return ""


def _probe(session: Session, endpoint: str, path: bytes, request: Message) -> bytes:
    timeout_s = min(session.timeout_s, max(PROBE_TIMEOUT_S, session.flags.seconds("dial-timeout")))
    with closing(session.open_channel([endpoint], "")) as channel:
        return channel.unary(path, request.encode(), timeout_s, repeatable=True)


def _reason(error: ClientError) -> str:
    return error.explain() if isinstance(error, DeadlineExceeded) else str(error)


def _skip(session: Session, endpoint: str, reason: str) -> None:
    session.warn(escaped(f"skipping {endpoint}: {reason}"))
