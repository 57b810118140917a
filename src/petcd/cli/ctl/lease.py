"""`etcdctl lease grant`, `revoke`, `timetolive`, `list` and `keep-alive`."""

import time

from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_CONNECTION, ERROR, CommandError
from petcd.cli.ctl.output.simple_format import lease_text
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
lazy from petcd.client.blocking.renewer import renew, renew_once


def _only_argument(session: Session, problem: str) -> str:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, problem)
    return session.args[0]


def _lease_id(text: str) -> int:
    try:
        return parse_int(text, 16)
    except NumberFault as error:
        raise CommandError(
            BAD_ARGUMENTS, f"bad lease ID arg ({error}), expecting ID in Hex"
        ) from None


def run_grant(session: Session) -> None:
    text = _only_argument(session, "lease grant command needs TTL argument")
    try:
        ttl = parse_int(text)
    except NumberFault as error:
        raise CommandError(BAD_ARGUMENTS, f"bad TTL ({error})") from None
    session.prepare()
    try:
        response = session.call(methods.LEASE_GRANT, LeaseGrantRequest(TTL=ttl), LeaseGrantResponse)
    except ClientError as error:
        raise CommandError(ERROR, f"failed to grant lease ({error})") from None
    session.printer.grant(response)


def run_revoke(session: Session) -> None:
    lease_id = _lease_id(_only_argument(session, "lease revoke command needs 1 argument"))
    request = LeaseRevokeRequest(ID=lease_id)
    try:
        response = session.call(methods.LEASE_REVOKE, request, LeaseRevokeResponse)
    except ClientError as error:
        raise CommandError(ERROR, f"failed to revoke lease ({error})") from None
    session.printer.revoke(lease_id, response)


def run_time_to_live(session: Session) -> None:
    text = _only_argument(session, "lease timetolive command needs lease ID as argument")
    with_keys = session.flags.boolean("keys")
    session.prepare()
    request = LeaseTimeToLiveRequest(ID=_lease_id(text), keys=with_keys)
    try:
        response = session.call(
            methods.LEASE_TIME_TO_LIVE,
            request,
            LeaseTimeToLiveResponse,
            repeatable=True,
        )
    except ClientError as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    session.printer.time_to_live(response, with_keys)


def run_list(session: Session) -> None:
    try:
        response = session.call(
            methods.LEASE_LEASES,
            LeaseLeasesRequest(),
            LeaseLeasesResponse,
            repeatable=True,
        )
    except ClientError as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    session.printer.leases(response)


def run_keep_alive(session: Session) -> None:
    lease_id = _lease_id(
        _only_argument(session, "lease keep-alive command needs lease ID as argument")
    )
    printer = session.printer
    if session.flags.boolean("once"):
        try:
            response = renew_once(session.channel, lease_id, time.monotonic() + session.timeout_s)
        except ClientError as error:
            raise CommandError(BAD_CONNECTION, str(error)) from None
        printer.keep_alive(response)
        return
    for response in renew(session.channel, lease_id):
        printer.keep_alive(response)
        session.console.flush()
    if printer.name == "simple":
        session.console.line(f"lease {lease_text(lease_id)} expired or revoked.")
    # etcd's etcdctl exits with 0, so a supervisor would not notice that the keys are gone.
    raise CommandError(ERROR, f"lease {lease_text(lease_id)} is no longer kept alive")


GRANT = Command(
    "grant <ttl>",
    run_grant,
    """
Creates a lease that expires <ttl> seconds after it was granted or last renewed. When a lease
expires, its keys are deleted. Prints the hexadecimal lease ID, which other commands take.""",
    (
        ("% lease grant 60", "create a lease with a TTL of 60 seconds"),
        ("% put node1 up --lease 694d81417a8e3f0b", "attach a key to the lease"),
    ),
)
REVOKE = Command(
    "revoke <leaseID>",
    run_revoke,
    "",
    (("% lease revoke 694d81417a8e3f0b", "revoke a lease and delete its keys"),),
)
TIME_TO_LIVE = Command(
    "timetolive <leaseID>",
    run_time_to_live,
    "",
    (
        ("% lease timetolive 694d81417a8e3f0b", "show the remaining TTL in seconds"),
        ("% lease timetolive 694d81417a8e3f0b --keys", "also list the keys attached to the lease"),
    ),
    (Flag("keys", BOOL, False, "also list the keys attached to the lease", guard=None),),
)
LIST = Command(
    "list", run_list, "", (("% lease list", "list the IDs of all leases, in hexadecimal"),)
)
KEEP_ALIVE = Command(
    "keep-alive <leaseID>",
    run_keep_alive,
    """
Renews the lease each time a third of its TTL has passed. Runs until the lease expires or is
revoked, or until Ctrl-C.""",
    (
        ("% lease keep-alive 694d81417a8e3f0b", "renew a lease until Ctrl-C"),
        (
            "% lease keep-alive --once 694d81417a8e3f0b",
            "renew once; the exit code is 2 if the lease no longer exists",
        ),
    ),
    (Flag("once", BOOL, False, "renew the lease once and exit", guard=None),),
)
