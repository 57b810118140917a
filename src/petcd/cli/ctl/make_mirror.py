"""`etcdctl make-mirror`: continuously replicates keys from one cluster to another."""

import os
from _thread import start_new_thread
from time import sleep

from petcd.base.guards import LENIENT, LENIENT_SECRET
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.password import ask_password
from petcd.cli.ctl.protection import check_plaintext
from petcd.cli.ctl.session import TLS_FLAGS, Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, UINT, Flag, FlagSet
from petcd.tools.mirror import EXTRA_KEYS, Mirror

PROGRESS_S = 30.0
# Each of these global flags configures the connection to the source cluster. A flag of the same
# name with the prefix `--dest-` does the same for the destination cluster.
DESTINATION_FLAGS = ("cert", "key", "cacert", "insecure-transport", "user", "password")
SHARED_FLAGS = ("dial-timeout", "keepalive-time", "keepalive-timeout")


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "make-mirror takes one destination argument")
    flags = session.flags
    prefix, given = os.fsencode(flags.string("prefix")), os.fsencode(flags.string("dest-prefix"))
    if given and flags.boolean("no-dest-prefix"):
        text = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one"
        raise CommandError(BAD_ARGUMENTS, text)
    extra_keys, revision = flags.string("extra-keys"), flags.integer("rev")
    if extra_keys not in EXTRA_KEYS:
        text = f"invalid --extra-keys {extra_keys!r}: expected one of {', '.join(EXTRA_KEYS)}"
        raise CommandError(BAD_ARGUMENTS, text)
    if extra_keys == "delete" and revision > 0:
        text = "--extra-keys=delete is part of the initial copy, which --rev skips; omit --rev"
        raise CommandError(BAD_ARGUMENTS, text)
    new_prefix = b"" if flags.boolean("no-dest-prefix") else given or prefix
    channel = _destination(session).open_channel([session.args[0]])
    mirror = Mirror(channel, flags.integer("max-txn-ops"), prefix=prefix, new_prefix=new_prefix)
    start_new_thread(_show_progress, (session, mirror))
    mirror.run(session.channel, revision=revision, extra_keys=extra_keys)


def _destination(session: Session) -> Session:
    """Return a session whose global flags configure the connection to the destination."""
    flags, console = session.flags, session.console
    check_plaintext(flags, session.args, [f"dest-{name}" for name in TLS_FLAGS])
    session.prepare()
    theirs = FlagSet(session.inherited)
    theirs.values["endpoints"] = [session.args[0]]
    for name in SHARED_FLAGS:
        theirs.values[name] = flags.get(name)
    for name in DESTINATION_FLAGS:
        theirs.values[name] = flags.get(f"dest-{name}")
    user = theirs.string("user")
    if user and ":" not in user and not theirs.string("password"):
        theirs.values["password"] = ask_password(console, "Destination Password: ")
    return Session(theirs, session.inherited, {}, console)


def _show_progress(session: Session, mirror: Mirror) -> None:
    while True:
        before = mirror.total, mirror.waiting_for
        sleep(PROGRESS_S)
        try:
            session.console.line(str(mirror.total))
            session.console.flush()
            if (cluster := mirror.waiting_for) and before == (mirror.total, cluster):
                session.console.error_line(
                    f"Warning: not mirroring: the {cluster} does not respond"
                )
        except BrokenPipeError:
            # Exit with the code that shells report for a process killed by SIGPIPE. This thread
            # cannot use the real signal, because only the main thread can restore the signal's
            # default action.
            os._exit(141)


MAKE_MIRROR = Command(
    "make-mirror <destination>",
    run,
    """
Copies the keys of the cluster at --endpoints to the cluster at <destination>, then replicates
every change until Ctrl-C. Prints the total number of puts and deletes every 30 seconds.

Leases are not copied, but when a lease expires at the source, its keys are also deleted at the
destination.

If the destination's prefix has keys that the source lacks, the command fails before it writes,
unless --extra-keys says what to do. A mirror that may be restarted needs --extra-keys=delete to
remove the keys that the source deleted in the meantime. The command also fails if either cluster
is restored from a snapshot while it runs.""",
    (
        ("% make-mirror 10.0.0.9:2379", "mirror all keys"),
        (
            "% make-mirror --prefix /app/ --dest-prefix /copy/ 10.0.0.9:2379",
            "mirror the keys under /app/ to /copy/",
        ),
        ("% make-mirror --rev 4711 10.0.0.9:2379", "resume mirroring at revision 4711"),
    ),
    (
        Flag("prefix", STRING, "", "mirror only keys that start with this prefix", guard=None),
        Flag(
            "rev",
            INT,
            0,
            "skip the initial copy and mirror changes from this revision on",
            guard=None,
        ),
        Flag(
            "extra-keys",
            STRING,
            "fail",
            "action for keys that only the destination has: fail, keep or delete",
            guard=None,
        ),
        Flag(
            "max-txn-ops", UINT, 128, "maximum number of operations in one transaction", guard=None
        ),
        Flag(
            "dest-prefix",
            STRING,
            "",
            "prefix that replaces --prefix in the destination keys",
            guard=None,
        ),
        Flag(
            "no-dest-prefix", BOOL, False, "remove --prefix from the destination keys", guard=None
        ),
        Flag(
            "dest-cert",
            STRING,
            "",
            "TLS client certificate file for the destination",
            guard=LENIENT,
        ),
        Flag("dest-key", STRING, "", "private key file for --dest-cert", guard=LENIENT),
        Flag(
            "dest-cacert",
            STRING,
            "",
            "CA certificate file for verifying the destination",
            guard=LENIENT,
        ),
        Flag(
            "dest-insecure-transport",
            BOOL,
            True,
            "use plaintext to the destination unless TLS is configured",
            guard=LENIENT,
        ),
        Flag(
            "dest-user",
            STRING,
            "",
            "destination user as name[:password]; prompts if no password",
            guard=LENIENT_SECRET,
        ),
        Flag("dest-password", STRING, "", "password for --dest-user", guard=LENIENT_SECRET),
    ),
)
