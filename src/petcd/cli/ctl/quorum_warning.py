"""The question that `member add` asks on a terminal if the new voter would cost the quorum.

The server's strict reconfiguration check always lets a single member add a voter, and can be
disabled. A command with a redirected stream neither asks nor sends an additional request.
"""

from collections.abc import Sequence

from petcd.cli.ctl.console import Console

NOT_ADDED = "no member was added"


def can_ask(console: Console) -> bool:
    """Return whether stdin, stdout and stderr are all terminals."""
    return console.stdin.isatty() and console.is_interactive()


def confirm_new_voter(console: Console, voter_names: Sequence[str]) -> bool:
    """Return whether to add a voter. A voter that has never started has an empty name."""
    started, voters = sum(map(bool, voter_names)), len(voter_names) + 1
    needed = voters // 2 + 1
    if started >= needed:
        return True
    console.error_line(
        f"Warning: the quorum would be {needed} of {voters} voters, with only {started} started. "
        "The cluster will reject reads and writes until the new member runs, and needs a recovery "
        "if that member cannot start. `etcdctl member add --learner` and `etcd --join` avoid this."
    )
    return console.confirm("Add the voter anyway?")
