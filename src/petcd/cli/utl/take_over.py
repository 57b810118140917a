"""`etcdutl take-over`: converts an etcd data directory without starting a member."""

import os
from collections.abc import Callable
from dataclasses import replace

from petcd.base.go_text.units import format_size
from petcd.base.guards import LENIENT
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.server.offline.take_over import (
    Plan,
    describe_plan,
    needs_take_over,
    plan,
    settle_take_over,
    take_over,
)
from petcd.server.start.opening import DataUnusable
from petcd.storage.anchors import real_paths
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import StorageError
from petcd.transport.tls.cipher_suites import warnings_about
from petcd.transport.tls.settings import TlsError, TlsSettings
lazy from petcd.transport.tls import self_check

# A progress line is printed each time this many database rows have been converted, which takes a
# few seconds.
PROGRESS_ROWS = 250_000
TLS_FLAGS = {
    "cert-file": "client port certificate",
    "key-file": "client port private key",
    "trusted-ca-file": "trusted CAs for clients",
    "peer-cert-file": "peer port certificate",
    "peer-key-file": "peer port private key",
    "peer-client-cert-file": "certificate for connections to peers",
    "peer-client-key-file": "private key for connections to peers",
    "peer-trusted-ca-file": "trusted CAs for peers",
    "cipher-suites": "cipher suites (comma-separated)",
    "tls-min-version": "lowest TLS version",
    "tls-max-version": "highest TLS version",
}
"""The TLS flags of `etcd` that `take-over` also accepts, in order to check that the member's
certificates work with petcd. Each flag is mapped to its description in the help."""


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(
            BAD_ARGUMENTS, "take-over requires exactly one argument, the data directory"
        )
    data_dir, wal_dir = session.args[0], session.flags.string("wal-dir")
    try:
        with DirectoryLock(data_dir, wal_dir) as lock:
            _take_over(session, lock)
    except (DataUnusable, StorageError, TlsError) as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        raise CommandError(ERROR, text) from None


def _take_over(session: Session, lock: DirectoryLock) -> None:
    data_dir = lock.path
    settle_take_over(lock)
    if not needs_take_over(data_dir):
        raise CommandError(ERROR, f"{data_dir} does not contain an etcd member's data")
    tls_lines = _check_tls(session)
    if session.flags.boolean("dry-run"):
        _print_plan(session, plan(data_dir, lock.wal_dir), data_dir, tls_lines)
        session.console.line("nothing was changed")
    else:
        _print_plan(session, take_over(lock, _progress(session)), data_dir, tls_lines)


def _check_tls(session: Session) -> list[str]:
    """Check the member's certificates, and return the lines to print.

    Raises CommandError if petcd does not support them, and TlsError if a file is unusable.
    """
    client, peer = _tls_settings(session, ""), _tls_settings(session, "peer-")
    if not (client.cert_file or peer.cert_file):
        return ["not checked: pass the member's --cert-file, --peer-cert-file and related flags"]
    problems = self_check.check_client_port(client) if client.cert_file else []
    if peer.cert_file:
        own = _tls_settings(session, "peer-client-")
        dialing = replace(peer, cert_file=own.cert_file, key_file=own.key_file)
        problems += self_check.check_peers(peer, dialing if own.cert_file else peer)
    if unsupported := [str(each) for each in dict.fromkeys(problems) if each.is_unsupported]:
        lines = ["cannot take over, nothing was changed:", *unsupported]
        raise CommandError(ERROR, "\n".join(lines))
    warnings = [*map(str, dict.fromkeys(problems)), *warnings_about(client.cipher_suites)]
    return warnings or ["the certificates work with petcd"]


def _tls_settings(session: Session, prefix: str) -> TlsSettings:
    """Read the TLS settings from the flags that start with `prefix`.

    A flag that is not set falls back to the member's `ETCD_*` environment variable.
    """

    def value(name: str) -> str:
        variable = "ETCD_" + name.upper().replace("-", "_")
        return session.flags.string(name) or session.env.get(variable, "")

    cert_file, key_file = value(f"{prefix}cert-file"), value(f"{prefix}key-file")
    if cert_file and not key_file:
        raise CommandError(BAD_ARGUMENTS, f"--{prefix}cert-file requires --{prefix}key-file")
    return TlsSettings(
        cert_file=cert_file,
        key_file=key_file,
        trusted_ca_file=value("peer-trusted-ca-file" if prefix else "trusted-ca-file"),
        min_version=value("tls-min-version"),
        max_version=value("tls-max-version"),
        cipher_suites=tuple(filter(None, value("cipher-suites").split(","))),
    )


def _progress(session: Session) -> Callable[[int], None]:
    """A callback that prints a line every `PROGRESS_ROWS` rows."""
    reported = 0

    def progress(rows: int) -> None:
        nonlocal reported
        if rows - reported >= PROGRESS_ROWS:
            reported = rows
            session.console.error_line(f"converted {rows:,} rows")

    return progress


def _print_plan(session: Session, done: Plan, data_dir: str, tls_lines: list[str]) -> None:
    data_dir = real_paths(data_dir)
    about = describe_plan(done, data_dir)
    member, kept = os.path.join(data_dir, "member"), about["kept"]
    names = escaped(", ".join(about["members"]))
    for name, text in (
        ("member", f"{about['member_id']} of cluster {about['cluster_id']}, with {names}"),
        ("version", f"{about['cluster_version']} (of the cluster)"),
        (
            "converted",
            f"keys, leases and members up to entry {about['database_index']}; the first start "
            f"replays the WAL up to entry {about['last_index']}",
        ),
        ("disk", f"{format_size(done.bytes_needed)} more, {format_size(done.bytes_free)} free"),
        *(("tls", line) for line in tls_lines),
        ("kept", f"{kept}: etcd's original data, unchanged"),
        ("rollback", f"before petcd has run: move {member} away, then rename {kept} to {member}"),
        ("", f"later: `etcdutl snapshot save FILE --data-dir {data_dir}`, then restore with etcd;"),
        ("", "in a cluster: `member remove`, `member add`, then start etcd on an empty directory"),
    ):
        session.console.line(f"{name:<11}{text}")


TAKE_OVER = Command(
    "take-over <data-dir>",
    run,
    """
Converts the data directory of a stopped etcd member to petcd's format. IDs, revisions and hashes
stay the same, and etcd's original data is kept in member.etcd. Afterwards, start the member with
`etcd --data-dir <data-dir>`.

Pass the member's TLS flags, or set its ETCD_* variables, to check first that petcd supports its
certificates.""",
    (
        ("% take-over --dry-run /var/lib/etcd", "show the plan and how to roll back"),
        ("% take-over /var/lib/etcd", "convert, after etcd has stopped"),
    ),
    (
        Flag("dry-run", BOOL, False, "print the plan and change nothing", guard=None),
        Flag(
            "wal-dir", STRING, "", "WAL directory, if it is outside the data directory", guard=None
        ),
        *(
            Flag(name, STRING, "", f"check the member's {what}", guard=LENIENT)
            for name, what in TLS_FLAGS.items()
        ),
    ),
)
