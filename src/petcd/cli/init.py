"""`petcd init`: certificates and configurations of a cluster whose ports speak TLS.

This module parses the flags. `init_actions` carries them out, and is imported only when needed.
"""

import datetime
import sys
from collections.abc import Sequence

from petcd.cli.flags import BOOL, HELP, INT, STRING, STRINGS, Flag, FlagError, FlagSet

DAYS_MAX = 3650

FLAGS = (
    Flag("member", STRINGS, [], "NAME=HOST[:PORT][,HOST...]: a member, reached at the first host"),
    Flag("client", STRINGS, [], "names of clients, as in alice,bob"),
    Flag("days", INT, 365, "how long new certificates are valid (365)"),
    Flag("config-dir", STRING, "", "where members find their files (on other hosts: /etc/etcd)"),
    Flag("data-dir", STRING, "", "where members keep their data (on other hosts: /var/lib/etcd)"),
)
ACTIONS = (
    Flag("list", BOOL, False, "show which certificates there are, for whom, and until when"),
    Flag("renew", BOOL, False, "renew certificates that have less than a third of their time left"),
    Flag("all", BOOL, False, "with --renew: renew all"),
    Flag("new-ca", BOOL, False, "change the authorities, step 1: new ones sign, both are trusted"),
    Flag("end-old-ca", BOOL, False, "step 2: only the new ones are trusted"),
)

USAGE = """usage: petcd init [DIR] [flags]

Makes what a cluster with TLS needs, in DIR (./petcd-tls): an authority for clients' ports and one
for peer ports, certificates, and a configuration file for each member. Then it prints how to start.

  petcd init                          one member on this machine, and the client root
  petcd init --member m1=10.0.0.1,node1.example --member m2=10.0.0.2 --member m3=10.0.0.3
  petcd init --client alice           one more client, once DIR is there
  petcd init --member m4=10.0.0.4     one more member, which joins the running cluster
  petcd init --renew                  running members read renewed files without a restart

Only --renew, --new-ca and --end-old-ca replace files.

"""


def main() -> int:
    """Entry point; returns the exit code."""
    return run(sys.argv[1:])


def run(words: Sequence[str], now: datetime.datetime | None = None) -> int:
    """Run `petcd init WORDS`; returns the exit code."""
    flags = FlagSet([*FLAGS, *ACTIONS, HELP])
    try:
        flags.parse(words)
        if flags.boolean("help"):
            lines = [f"  --{flag.name:<11} {flag.usage}\n" for flag in (*FLAGS, *ACTIONS)]
            sys.stdout.write(USAGE + "".join(lines))
            return 0
        action = asked_action(flags)
    except (FlagError, ValueError) as error:
        sys.stderr.write(f"petcd: {error}; see petcd init --help\n")
        return 2
    return _act(action, flags, now or datetime.datetime.now(datetime.UTC))


def _act(action: str, flags: FlagSet, now: datetime.datetime) -> int:
    from petcd.cli.init_actions import act  # slow to import

    try:
        sys.stdout.write(act(action, flags, now))
    except ValueError as error:
        sys.stderr.write(f"petcd: {error}\n")
        return 1
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        sys.stderr.write(f"petcd: {where}{(error.strerror or str(error)).lower()}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write(
            "petcd: interrupted; every file is whole, and the command can be repeated\n"
        )
        return 130
    return 0


def asked_action(flags: FlagSet) -> str:
    """The name of the action's flag, "" to make or add. Raises ValueError."""
    asked = [flag.name for flag in ACTIONS if flag.name != "all" and flags.boolean(flag.name)]
    if len(asked) > 1:
        raise ValueError(f"--{asked[0]} and --{asked[1]} are steps of their own: give one")
    if len(flags.args) > 1:
        raise ValueError(f"expected one folder, not {' '.join(flags.args)}")
    if not 0 < flags.integer("days") <= DAYS_MAX:
        raise ValueError(f"--days must be from 1 to {DAYS_MAX}")
    action = asked[0] if asked else ""
    if flags.boolean("all") and action != "renew":
        raise ValueError("--all goes with --renew")
    beside = sorted(flags.given & {"member", "client", "config-dir", "data-dir"})
    if action and beside:
        raise ValueError(f"--{beside[0]} does not go with --{action}")
    return action
