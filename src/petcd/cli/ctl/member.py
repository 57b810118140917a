"""`etcdctl member list`, `add`, `remove`, `update` and `promote`."""

from collections.abc import Sequence

from petcd.base.go_text.numbers import NumberFault, parse_uint
from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_FEATURE, ERROR, CommandError
from petcd.cli.ctl.quorum_warning import NOT_ADDED, can_ask, confirm_new_voter
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.peer_urls import BadPeerUrl, checked_peer_urls
from petcd.wire.cluster import (
    Member,
    MemberAddRequest,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MemberUpdateRequest,
    MemberUpdateResponse,
)

PEER_URLS = Flag("peer-urls", STRING, "", "comma-separated peer URLs of the member", guard=None)


def member_list(session: Session, channel: Channel | None = None) -> MemberListResponse:
    """Return the member list, using a linearizable read. Raises ClientError."""
    request = MemberListRequest(linearizable=True)
    return session.call(
        methods.MEMBER_LIST, request, MemberListResponse, repeatable=True, channel=channel
    )


def run_list(session: Session) -> None:
    consistency = session.flags.string("consistency")
    if consistency not in ("l", "s"):
        raise CommandError(BAD_FEATURE, f"unknown consistency flag {quote(consistency)}")
    request = MemberListRequest(linearizable=consistency == "l")
    response = session.call(methods.MEMBER_LIST, request, MemberListResponse, repeatable=True)
    session.printer.member_list(response)


# -- changes ---------------------------------------------------------------------------------------


def run_add(session: Session) -> None:
    name = _new_name(session)
    urls = _peer_urls(session)
    request = MemberAddRequest(peerURLs=urls, isLearner=session.flags.boolean("learner"))
    if not request.isLearner and can_ask(session.console):
        voter_names = [each.name for each in member_list(session).members if not each.isLearner]
        if not confirm_new_voter(session.console, voter_names):
            raise CommandError(ERROR, NOT_ADDED)
    response = session.call(methods.MEMBER_ADD, request, MemberAddResponse)
    if response.member is None:
        raise CommandError(ERROR, "malformed response from the server: the new member is missing")
    what = "added as learner to" if response.member.isLearner else "added to"
    session.printer.member_changed(what, response.member.ID, response)
    if session.printer.name == "simple":
        print_environment(
            session, name, response.member.ID, response.members, session.flags.string("peer-urls")
        )


def _new_name(session: Session) -> str:
    if not session.args:
        raise CommandError(BAD_ARGUMENTS, "member name not provided")
    if len(session.args) > 1:
        meant = [word for word in session.args if word.lower().startswith("http")]
        hints = "".join([f", did you mean --peer-urls={word}" for word in meant])
        raise CommandError(BAD_ARGUMENTS, f"too many arguments{hints}")
    return session.args[0]


def print_environment(
    session: Session, name: str, member_id: int, members: Sequence[Member], peer_urls: str
) -> None:
    """Print the environment variables with which the new member must be started."""
    everyone = [
        f"{name if member_id == member.ID else member.name}={url}"
        for member in members
        for url in member.peerURLs
    ]
    session.console.line()
    session.console.line(f"ETCD_NAME={quote(name)}")
    session.console.line(f"ETCD_INITIAL_CLUSTER={quote(','.join(everyone))}")
    session.console.line(f"ETCD_INITIAL_ADVERTISE_PEER_URLS={quote(peer_urls)}")
    session.console.line('ETCD_INITIAL_CLUSTER_STATE="existing"')


def run_remove(session: Session) -> None:
    member_id = id_argument(session)
    request = MemberRemoveRequest(ID=member_id)
    response = session.call(methods.MEMBER_REMOVE, request, MemberRemoveResponse)
    session.printer.member_changed("removed from", member_id, response)


def run_update(session: Session) -> None:
    member_id = id_argument(session)
    request = MemberUpdateRequest(ID=member_id, peerURLs=_peer_urls(session))
    response = session.call(methods.MEMBER_UPDATE, request, MemberUpdateResponse)
    session.printer.member_changed("updated in", member_id, response)


def run_promote(session: Session) -> None:
    member_id = id_argument(session)
    request = MemberPromoteRequest(ID=member_id)
    response = session.call(methods.MEMBER_PROMOTE, request, MemberPromoteResponse)
    session.printer.member_changed("promoted in", member_id, response)


def id_argument(session: Session) -> int:
    """Parse the command's argument as a hexadecimal member ID. Raises CommandError."""
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "member ID is not provided")
    try:
        return parse_uint(session.args[0], 16)
    except NumberFault as error:
        raise CommandError(
            BAD_ARGUMENTS, f"bad member ID arg ({error}), expecting ID in Hex"
        ) from None


def _peer_urls(session: Session) -> list[str]:
    given = session.flags.string("peer-urls")
    if not given:
        raise CommandError(BAD_ARGUMENTS, "member peer urls not provided")
    session.prepare()
    try:
        return checked_peer_urls(given.split(","))
    except BadPeerUrl as error:
        raise CommandError(ERROR, str(error)) from None


LIST = Command(
    "list",
    run_list,
    """
The simple format prints these columns: ID, status, name, peer URLs, client URLs, is learner.""",
    (
        ("% member list", "list the members"),
        ("% member list -w table", "list the members as a table"),
        (
            "% member list -w json --hex",
            "print JSON with hexadecimal IDs, as other commands expect them",
        ),
    ),
    (
        Flag(
            "consistency",
            STRING,
            "l",
            "l for a linearizable read, s for a serializable read, which works without a quorum",
            guard=None,
        ),
    ),
)
ADD = Command(
    "add <name>",
    run_add,
    """
Adds a member to the cluster, and prints the environment variables to start it with.

A learner receives all data but does not vote until it is promoted. A voter counts toward the
quorum size immediately, so until it starts, it has the same effect as a failed member. On a
terminal, the command asks first if the cluster would lose its quorum.""",
    (
        (
            "% member add m4 --peer-urls=http://10.0.0.4:2380 --learner",
            "add a learner, to be promoted later",
        ),
        ("% member add m4 --peer-urls=http://10.0.0.4:2380", "add a voting member"),
    ),
    (
        PEER_URLS,
        Flag("learner", BOOL, False, "add the member as a non-voting learner", guard=None),
    ),
)
REMOVE = Command(
    "remove <ID>",
    run_remove,
    """
Removes the member permanently. The member exits, and it cannot rejoin the cluster with its
existing data directory.""",
    (
        (
            "% member remove 8211f1d0f64f3269",
            "remove a member; `member list` prints the ID in its first column",
        ),
    ),
)
UPDATE = Command(
    "update <ID>",
    run_update,
    """
Changes the peer URLs at which the other members connect to this member.""",
    (
        (
            "% member update 8211f1d0f64f3269 --peer-urls=http://10.0.0.5:2380",
            "update a member that has moved to a new address",
        ),
    ),
    (PEER_URLS,),
)
PROMOTE = Command(
    "promote <ID>",
    run_promote,
    """
Makes a learner a voting member. The learner must have nearly caught up with the leader's Raft
log.""",
    (
        (
            "% member promote 9bf1b35fc7761a23",
            "promote a learner; retry if it has not caught up yet",
        ),
    ),
)
