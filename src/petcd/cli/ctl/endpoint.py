"""`etcdctl endpoint health`, `status` and `hashkv`."""

import time
lazy from concurrent.futures import ThreadPoolExecutor, as_completed

from petcd.base.go_text.units import format_duration
from petcd.cli.ctl.alarm import alarm_list
from petcd.cli.ctl.exits import ERROR, CommandError, Ended
from petcd.cli.ctl.member import member_list
from petcd.cli.ctl.output.printers import Health
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import INT, Flag
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.errors import PERMISSION_DENIED, ClientError
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.maintenance import (
    AlarmMember,
    AlarmType,
    HashKVRequest,
    HashKVResponse,
    StatusRequest,
    StatusResponse,
)


def endpoints_of(session: Session) -> list[str]:
    """Return the given endpoints, or with `--cluster` the client URLs of all members."""
    if not session.flags.boolean("cluster"):
        return session.endpoint_texts
    try:
        members = member_list(session).members
    except ClientError as error:
        raise CommandError(
            ERROR, f"failed to fetch endpoints from etcd cluster member list: {error}"
        ) from None
    return [url for member in members for url in member.clientURLs]


# -- health ----------------------------------------------------------------------------------------


def run_health(session: Session) -> None:
    session.prepare()
    endpoints = endpoints_of(session)
    found = probe_all(session, endpoints) if len(endpoints) > 1 else []
    if len(endpoints) == 1:
        found.append(probe(session, endpoints[0]))
    session.printer.endpoint_health(found)
    if any(item.error for item in found):
        raise CommandError(ERROR, "unhealthy cluster")


def probe_all(session: Session, endpoints: list[str]) -> list[Health]:
    """Probe all endpoints concurrently, and return the results in order of completion."""
    with ThreadPoolExecutor(len(endpoints)) as pool:
        probes = [pool.submit(probe, session, endpoint) for endpoint in endpoints]
        return [one.result() for one in as_completed(probes)]


def probe(session: Session, endpoint: str) -> Health:
    """Check an endpoint's health: perform a linearizable read, then check for active alarms."""
    try:
        channel = session.open_channel([endpoint], "client")
    except ClientError as error:
        return Health(endpoint, False, "", str(error))
    try:
        return _probe(session, endpoint, channel)
    finally:
        channel.close()


def _probe(session: Session, endpoint: str, channel: Channel) -> Health:
    started = time.perf_counter_ns()
    error = ""
    try:
        request = RangeRequest(key=b"health")
        session.call(methods.RANGE, request, RangeResponse, repeatable=True, channel=channel)
    except ClientError as failure:
        if failure.message != PERMISSION_DENIED:  # a permission error counts as healthy, as in etcd
            error = str(failure)
    took = format_duration(time.perf_counter_ns() - started)
    if error:
        return Health(endpoint, False, took, error)
    try:
        alarms = alarm_list(session, channel).alarms
    except ClientError:
        return Health(endpoint, False, took, "Unable to fetch the alarm list")
    return Health(endpoint, not alarms, took, _alarms_text(alarms), has_alarms=bool(alarms))


def _alarms_text(alarms: list[AlarmMember]) -> str:
    names = AlarmType.names()
    known = (AlarmType.NOSPACE, AlarmType.CORRUPT)
    shown = [names[item.alarm] if item.alarm in known else "UNKNOWN" for item in alarms]
    return "".join(["Active Alarm(s): ", *[f"{name} " for name in shown]]) if shown else ""


# -- status and hash -------------------------------------------------------------------------------


def run_status(session: Session) -> None:
    session.log_in()
    found: list[tuple[str, StatusResponse]] = []
    failed = False
    for endpoint in endpoints_of(session):
        try:
            response = session.call_endpoint(
                endpoint, methods.STATUS, StatusRequest(), StatusResponse, repeatable=True
            )
        except ClientError as error:
            failed = True
            session.console.error_line(f"Failed to get the status of endpoint {endpoint} ({error})")
            continue
        found.append((endpoint, response))
    session.printer.endpoint_status(found)
    if failed:
        raise Ended(ERROR)


def run_hashkv(session: Session) -> None:
    session.log_in()
    found: list[tuple[str, HashKVResponse]] = []
    last: ClientError | None = None
    request = HashKVRequest(revision=session.flags.integer("rev"))
    for endpoint in endpoints_of(session):
        try:
            response = session.call_endpoint(
                endpoint, methods.HASH_KV, request, HashKVResponse, repeatable=True
            )
        except ClientError as error:
            last = error
            session.console.error_line(f"Failed to get the hash of endpoint {endpoint} ({error})")
            continue
        found.append((endpoint, response))
    session.printer.endpoint_hashkv(found)
    if last is not None:
        raise CommandError(ERROR, str(last))


HEALTH = Command(
    "health",
    run_health,
    """
An endpoint is healthy if it serves a linearizable read, which requires a quorum, and no alarm
is active. The exit code is 1 if any endpoint is unhealthy.""",
    (
        ("% endpoint health", "check the members given by --endpoints"),
        ("% endpoint health --cluster", "check all members"),
    ),
)
STATUS = Command(
    "status",
    run_status,
    """
The simple format prints these columns: endpoint, member ID, version, database size, is leader,
is learner, Raft term, Raft index, Raft applied index, errors. If a member reports version 3.6 or
later, the table format also shows the storage version, space in use, quota and any downgrade.""",
    (
        ("% endpoint status --cluster -w table", "show all members as a table"),
        ("% endpoint status -w json", "print JSON, which includes the database size in use"),
    ),
)
HASHKV = Command(
    "hashkv",
    run_hashkv,
    """
Prints a hash of each member's keys and their history. Members with consistent data have equal
hashes at the same revision.""",
    (
        ("% endpoint hashkv --cluster", "compare all members"),
        ("% endpoint hashkv --rev 1000", "hash the history up to revision 1000"),
    ),
    (
        Flag(
            "rev",
            INT,
            0,
            "last revision to include in the hash; 0 means the current revision",
            guard=None,
        ),
    ),
)
