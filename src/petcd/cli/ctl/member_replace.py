"""`etcdctl member replace`: re-adds a member that lost data, under a new member ID.

    check the other members --> remove the old ID --> move the old data aside --> add a new ID

A member that lost part of its WAL may have forgotten a vote that it cast, or entries that were
committed with its acknowledgment. If it rejoined under its old ID, the other members would still
rely on that vote or acknowledgment, which could elect two leaders or lose committed entries. A new
ID has no earlier votes or acknowledgments.

Once added, the new ID counts toward the quorum size even though the member is not running yet. The
other members must therefore form a quorum on their own, and the command checks their health first.
"""

import os
import time
from contextlib import closing

from petcd.base.terminal_text import escaped
from petcd.cli.ctl.endpoint import probe_all
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.member import id_argument, member_list, print_environment
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.client.failures import Failure, failure_in
from petcd.tools.replaced_data import plan_moves
from petcd.wire.cluster import (
    Member,
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)
from petcd.wire.codec import Message
from petcd.wire.maintenance import StatusRequest, StatusResponse

# How long to retry a membership change. A cluster rejects membership changes as "unhealthy cluster"
# until its members have been connected to each other for a few seconds.
RETRY_TIMEOUT_S = 15.0
PAUSE_S = 0.5


def run_replace(session: Session) -> None:
    member_id = id_argument(session)
    data_dir = session.flags.string("data-dir")
    if not data_dir:
        raise CommandError(
            BAD_ARGUMENTS,
            "--data-dir is required: pass the data directory of the member to replace",
        )
    members = member_list(session).members
    old = next((member for member in members if member_id == member.ID), None)
    if old is None:
        raise CommandError(ERROR, f"there is no member {member_id:x} in the cluster")
    with plan_moves(data_dir, session.flags.string("wal-dir"), member_id) as moves:
        _check_others(session, [member for member in members if member is not old], old)
        _check_stopped(session, old)
        _replace(session, old, moves)


def _replace(session: Session, old: Member, moves: list[tuple[str, str]]) -> None:
    member_id = old.ID
    write_line = session.console.line
    if session.flags.boolean("dry-run"):
        write_line(
            f"would remove member {member_id:x} and re-add {escaped(old.name)} "
            f"{','.join(old.peerURLs)}"
        )
        for source, target in moves:
            write_line(f"would move {source} to {target}")
        return
    _change(session, methods.MEMBER_REMOVE, MemberRemoveRequest(ID=member_id), MemberRemoveResponse)
    write_line(f"Member {member_id:x} removed")
    request = MemberAddRequest(peerURLs=old.peerURLs, isLearner=old.isLearner)
    try:
        for source, target in moves:
            os.rename(source, target)
            write_line(f"Moved {source} to {target}")
        response = _change(session, methods.MEMBER_ADD, request, MemberAddResponse)
    except (ClientError, OSError) as error:
        rest = f"etcdctl member add {old.name} --peer-urls={','.join(old.peerURLs)}"
        text = (
            f"{error}\nThe member was removed but not re-added. If its old data is still in the "
            f"data directory, move the data away. Then run: {rest}"
        )
        raise CommandError(ERROR, text) from None
    assert response.member is not None
    write_line(
        f"Member {response.member.ID:x} added; start it with its usual flags and these variables:"
    )
    print_environment(
        session, old.name, response.member.ID, response.members, ",".join(old.peerURLs)
    )


def _check_others(session: Session, others: list[Member], old: Member) -> None:
    """Raise CommandError unless the cluster has a quorum of healthy voters without `old`.

    `old` is the member being replaced, and `others` holds the remaining members.
    """
    voters = [member for member in others if not member.isLearner]
    needed = (len(voters) + (not old.isLearner)) // 2 + 1
    urls = {url: member.ID for member in voters for url in member.clientURLs}
    found = probe_all(session, list(urls)) if urls else []
    # Alarms do not block membership changes, and an alarm may be the reason for the replacement.
    healthy = {urls[health.endpoint] for health in found if health.healthy or health.has_alarms}
    if len(healthy) < needed:
        raise CommandError(
            ERROR,
            f"{len(healthy)} of the other members are healthy, but {needed} are required: "
            "the cluster would lose quorum. Start the other members first",
        )


def _check_stopped(session: Session, old: Member) -> None:
    """Raise CommandError if `old`, the member being replaced, is still running.

    It could be running from another data directory, for example.
    """
    for url in old.clientURLs:
        try:
            with closing(session.open_channel([url], logger="")) as channel:
                response = session.call(
                    methods.STATUS, StatusRequest(), StatusResponse, channel=channel
                )
        except ClientError:
            continue
        if response.header is not None and response.header.member_id == old.ID:
            raise CommandError(ERROR, f"member {old.ID:x} is running at {url}: stop it first")


def _change[Response: Message](
    session: Session, path: bytes, request: Message, response: type[Response]
) -> Response:
    """Send a membership change, retrying for a limited time on "unhealthy cluster" errors."""
    until_s = time.monotonic() + RETRY_TIMEOUT_S
    while True:
        try:
            return session.call(path, request, response)
        except ClientError as error:
            is_unhealthy = failure_in(error.message) is Failure.UNHEALTHY_CLUSTER
            if not is_unhealthy or time.monotonic() > until_s:
                raise
        time.sleep(PAUSE_S)


REPLACE = Command(
    "replace <ID>",
    run_replace,
    """
Replaces a member that lost data, especially WAL entries. Such a member must not rejoin with its
old member ID. This command removes the member, moves its data aside and adds it with a new ID.

Stop the member first. Run this command on the host that has the member's data directory, with
--endpoints set to other members. The other members must form a quorum on their own.""",
    (
        (
            "% member replace 8211f1d0f64f3269 --data-dir=/var/lib/petcd --dry-run "
            "--endpoints=10.0.0.1:2379",
            "run the checks and print the steps, without changing anything",
        ),
    ),
    (
        Flag(
            "data-dir", STRING, "", "data directory of the member to replace (required)", guard=None
        ),
        Flag(
            "wal-dir",
            STRING,
            "",
            "WAL directory of the member, if outside the data directory",
            guard=None,
        ),
        Flag(
            "dry-run",
            BOOL,
            False,
            "run the checks and print the steps, without changing anything",
            guard=None,
        ),
    ),
)
