"""`etcdctl defrag`."""

from petcd.cli.ctl.endpoint import endpoints_of
from petcd.cli.ctl.exits import ERROR, Ended
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.wire.maintenance import DefragmentRequest, DefragmentResponse
lazy from petcd.cli.utl.defrag import run as run_offline

FLAGS = (
    Flag("cluster", BOOL, False, "defragment all members of the cluster", guard=None),
    Flag(
        "data-dir",
        STRING,
        "",
        "defragment the data directory of a stopped member, without connecting",
        guard=None,
    ),
)


def run(session: Session) -> None:
    if session.flags.string("data-dir"):
        run_offline(session)
        return
    session.log_in()
    failed = False
    for endpoint in endpoints_of(session):
        try:
            session.call_endpoint(
                endpoint, methods.DEFRAGMENT, DefragmentRequest(), DefragmentResponse
            )
        except ClientError as error:
            failed = True
            session.console.error_line(f"Failed to defragment etcd member[{endpoint}] ({error})")
            continue
        session.console.line(f"Finished defragmenting etcd member[{endpoint}]")
    if failed:
        raise Ended(ERROR)


DEFRAG = Command(
    "defrag",
    run,
    """
Rewrites each member's database to return the space freed by compaction to the file system.
Members are defragmented one at a time.""",
    (
        ("% defrag", "defragment the members given by --endpoints"),
        (
            "% defrag --cluster --command-timeout 1m",
            "defragment all members, with a longer timeout for large databases",
        ),
    ),
    FLAGS,
)
