"""`member list`, `add`, `remove`, `update`."""

from petcd.base.go_text.quoting import quote
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.quorum_warning import NOT_ADDED, can_ask, confirm_new_voter
from petcd.cli.ctl2.exits import ERROR, CommandFailed
from petcd.cli.ctl2.session import Session, plain_errors
from petcd.cli.framework.commands import Command
from petcd.client.v2 import members
from petcd.client.v2.errors import V2Failure

MANUAL = (
    "https://github.com/etcd-io/etcd/blob/main/Documentation/"
    "runtime-configuration.md#remove-a-member"
)


def run_list(session: Session) -> None:
    session.check_no_arguments()
    cluster = session.synced_cluster()
    until = session.deadline()
    with plain_errors():
        found = members.member_list(cluster, until)
    with plain_errors("Failed to get leader:  "):
        leader = members.member_leader(cluster, until)
    for member in found:
        peer_urls = escaped(",".join(member.peer_urls))
        if not member.name:
            session.console.line(f"{member.id}[unstarted]: peerURLs={peer_urls}")
            continue
        session.console.line(
            f"{member.id}: name={escaped(member.name)} peerURLs={peer_urls} "
            f"clientURLs={escaped(','.join(member.client_urls))} "
            f"isLeader={'true' if member.id == leader.id else 'false'}"
        )


def run_add(session: Session) -> None:
    if len(session.args) != 2:
        raise CommandFailed("Provide a name and a single member peerURL")
    name, url = session.args
    cluster = session.synced_cluster()
    if can_ask(session.console):
        with plain_errors():
            found = members.member_list(cluster, session.deadline())
        if not confirm_new_voter(session.console, [member.name for member in found]):
            raise CommandFailed(NOT_ADDED)
    until = session.deadline()
    with plain_errors():
        added = members.member_add(cluster, url, until)
        session.console.line(f"Added member named {name} with ID {added.id} to cluster")
        found = members.member_list(cluster, until)
    cluster_text = ",".join(
        [
            f"{name if member.id == added.id else member.name}={peer_url}"
            for member in found
            for peer_url in member.peer_urls
        ]
    )
    session.console.line()
    session.console.line(f"ETCD_NAME={quote(name)}")
    session.console.line(f"ETCD_INITIAL_CLUSTER={quote(cluster_text)}")
    session.console.line('ETCD_INITIAL_CLUSTER_STATE="existing"')


def run_remove(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandFailed("Provide a single member ID")
    member_id = session.args[0]
    cluster = session.synced_cluster()
    until = session.deadline()
    with plain_errors("Error while verifying ID against known members: "):
        found = members.member_list(cluster, until)
    for member in found:
        if member.name == member_id:
            session.console.error_line(
                f"Found a member named {member.name}; if this is correct, please use its ID, eg:\n"
                f"\tetcdctl member remove {member.id}\n"
                f"For more details, read the documentation at {MANUAL}\n"
            )
    if all(member.id != member_id for member in found):
        raise CommandFailed(f"Couldn't find a member in the cluster with an ID of {member_id}.")
    try:
        members.member_remove(cluster, member_id, until)
    except V2Failure as error:
        text = f"Received an error trying to remove member {member_id}: {error}"
        raise CommandFailed(text.rstrip("\n"), ERROR) from None
    session.console.line(f"Removed member {member_id} from cluster")


def run_update(session: Session) -> None:
    if len(session.args) != 2:
        raise CommandFailed(
            "Provide an ID and a list of comma separated peerURL "
            "(0xabcd http://example.com,http://example1.com)"
        )
    member_id, urls = session.args
    cluster = session.synced_cluster()
    with plain_errors():
        members.member_update(cluster, member_id, urls.split(","), session.deadline())
    session.console.line(f"Updated member with ID {member_id} in cluster")


LIST = Command(" ", run_list)
ADD = Command("<name> <peerURL>", run_add)
REMOVE = Command("<memberID>", run_remove)
UPDATE = Command("<memberID> <peerURLs>", run_update)
