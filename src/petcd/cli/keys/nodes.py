"""`petcd dump --api 2`, and `petcd load` for v2 dumps, which contain directories and files.

The whole tree is read in one request, because separate v2 requests could see different states of
the store. Hidden nodes, whose names start with `_`, are not listed by the v2 API and so are not
dumped.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.progress import BYTES
from petcd.cli.ctl.session import Session
from petcd.cli.keys.bar import Bar
from petcd.client.v2.cluster import Cluster, Settings
from petcd.client.v2.errors import EndpointFailure, KeysError, V2Failure
from petcd.client.v2.keys import Keys
from petcd.client.v2.keys import Node as Found
from petcd.tools.keys.file import Dump
from petcd.tools.keys.lines import End, Head, Line, Node

NOT_FOUND: Final = 100
CONCURRENT_WRITE_CODES: Final = (102, 105)
"""The codes of the v2 errors "Not a file" and "Key already exists". During a load, they mean that
another client has written the node since the load read it."""
FAILURES_MAX: Final = 3
"""Maximum number of attempts to write one v2 node. A write is retried if its endpoint fails."""


@contextmanager
def open_keys(session: Session) -> Iterator[Keys]:
    """Open a v2 keys API client for `--endpoints`. Raises CommandError."""
    parsed = [session.parsed(text) for text in session.endpoint_texts]
    tls = session.tls_for(parsed, "http/1.1")
    user = session.credentials
    urls = [each.text if "://" in each.text else _url(each.text, each.tls) for each in parsed]
    settings = Settings(
        dial_timeout_s=session.flags.seconds("dial-timeout"),
        credentials=None if user is None else (user.user, user.current_password()),
        tls=None if tls is None else lambda: tls,
    )
    with closing(Cluster(urls, settings)) as cluster:
        yield Keys(cluster)


def _url(text: str, tls: bool) -> str:
    return f"http{'s' if tls else ''}://{text}"


def dumped_nodes(session: Session, directory: str, time_now: str) -> Iterator[Line]:
    """Yield the lines of a v2 dump of `directory`. Raises CommandError."""
    until = time.monotonic() + session.timeout_s
    try:
        with open_keys(session) as keys:
            event = keys.get(directory or "/", until, True, True, True)
    except V2Failure as error:
        raise CommandError(ERROR, str(error)) from None
    yield Head(2, event.index, time_now)
    yield from _below(event.node)
    yield End()


def _below(top: Found) -> Iterator[Node]:
    """Yield `top` and its descendants depth-first, omitting the root directory."""
    rest = [top]
    while rest:
        node = rest.pop()
        if node.key not in ("", "/"):
            # The server reports no TTL for a node that has expired but is not yet deleted.
            ttl_s = max(node.ttl_s, 1) if node.expiration else 0
            yield Node(node.key, None if node.is_dir else node.value, ttl_s)
        rest += reversed(node.nodes or [])


def load_nodes(session: Session, dump: Dump, existing: str) -> None:
    """Write the nodes of `dump` that the cluster lacks. Raises CommandError.

    `existing` is the value of `--existing`, which selects how conflicts are handled.
    """
    with open_keys(session) as keys:
        _load(session, keys, dump, existing)


def _load(session: Session, keys: Keys, dump: Dump, existing: str) -> None:
    flags = session.flags
    counts = dict.fromkeys(("new", "replaced", "unchanged", "kept"), 0)
    bar = Bar(session.console, dump.size, BYTES)
    number = 0
    expiring: list[tuple[Node, float]] = []
    try:
        current = _read_tree(keys, "/", session.timeout_s)
        _check_conflicts(dump, current, existing)
        for number, node in dump.entries():
            assert isinstance(node, Node), node
            if number < flags.integer("from-line"):
                continue
            what = _outcome(node, current, existing)
            if what in ("new", "replaced") and not flags.boolean("dry-run"):
                if node.value is None and node.ttl:
                    expiring.append((node, time.monotonic() + node.ttl))
                what = _write(keys, node, current, existing, session.timeout_s)
                if what == "kept" and existing != "keep":
                    bar.finish()
                    text = f"line {number}: {node.key} was modified concurrently"
                    raise CommandError(ERROR, f"{text}; run the command again to resume")
            counts[what] += 1
            bar.show(dump.position)
        _restore_ttls(keys, expiring, session.timeout_s)
    except (V2Failure, KeyboardInterrupt) as error:
        bar.finish()
        text = f"{str(error) or 'interrupted'}\nRun the command again to resume; "
        text += f"add --from-line {number} to skip the keys already loaded."
        raise CommandError(ERROR, text) from None
    bar.finish()
    summary = ", ".join(f"{count} {what}" for what, count in counts.items())
    session.console.line(f"{'would load' if flags.boolean('dry-run') else 'loaded'}: {summary}")


def _restore_ttls(keys: Keys, directories: list[tuple[Node, float]], timeout_s: float) -> None:
    """Set the TTL again on each directory that may have expired during the load.

    Writing a file recreates its expired directory, but without a TTL. `directories` holds each
    directory with the earliest time at which it can expire.
    """
    for node, expires_at in directories:
        if time.monotonic() >= expires_at:
            try:
                keys.set(node.key, None, time.monotonic() + timeout_s, node.ttl, True)
            except KeysError as error:
                if error.code != NOT_FOUND:
                    raise


def _read_tree(keys: Keys, top: str, timeout_s: float) -> dict[str, str | None]:
    """Read `top` and its descendants. Map each key to its value, or to None for a directory."""
    try:
        root = keys.get(top, time.monotonic() + timeout_s, True, False, True).node
    except KeysError as error:
        if error.code != NOT_FOUND:
            raise
        return {}
    return {node.key: node.value for node in _below(root)}


def _write(
    keys: Keys, node: Node, current: dict[str, str | None], existing: str, timeout_s: float
) -> str:
    """Write a node, and return the outcome: "new", "replaced", "unchanged" or "kept".

    If another client has written the node concurrently, or an endpoint fails, reread the node into
    `current` and decide again whether to write it.
    """
    failures = 0
    while (what := _outcome(node, current, existing)) in ("new", "replaced"):
        until = time.monotonic() + timeout_s
        try:
            prev_exist = False if what == "new" else None
            keys.set(node.key, node.value, until, node.ttl, prev_exist)
            return what
        except KeysError as error:
            if error.code not in CONCURRENT_WRITE_CODES:
                raise
        except EndpointFailure:  # the write may have succeeded; the next call uses another endpoint
            failures += 1
            if failures == FAILURES_MAX:
                raise
        current.pop(node.key, None)
        current |= _read_tree(keys, node.key, timeout_s)
    return what


def _outcome(node: Node, current: dict[str, str | None], existing: str) -> str:
    """Return what loading `node` would do, given the cluster's nodes in `current`: "new",
    "unchanged", "replaced" or "kept". An existing directory is never replaced."""
    if node.key not in current:
        return "new"
    if node.value == current[node.key]:
        return "unchanged"
    is_file = node.value is not None and current[node.key] is not None
    return "replaced" if existing == "replace" and is_file else "kept"


def _check_conflicts(dump: Dump, current: dict[str, str | None], existing: str) -> None:
    """Raise CommandError if a node of the dump conflicts with the cluster's nodes in `current`.

    `existing` is the value of `--existing`. A conflict that this setting resolves, by keeping or
    replacing the cluster's node, is not an error.
    """
    for number, node in dump.entries():
        assert isinstance(node, Node), node
        file = next(
            (above for above in _ancestors(node.key) if current.get(above) is not None), None
        )
        if file is not None:
            text = f"line {number}: {node.key} cannot be written because {file} is a file"
            raise CommandError(ERROR, f"{text}; nothing was written; delete the file first")
        if existing == "keep" or _outcome(node, current, existing) != "kept":
            continue
        if existing == "replace":
            text = f"line {number}: {node.key} is a file on one side and a directory on the other"
            raise CommandError(ERROR, f"{text}; nothing was written; delete the existing key first")
        text = f"line {number}: {node.key} already exists with a different value"
        advice = "pass --existing=keep or --existing=replace"
        raise CommandError(ERROR, f"{text}; nothing was written; {advice}")


def _ancestors(key: str) -> Iterator[str]:
    """Yield the ancestor directories of `key`, omitting the root."""
    while key := key.rpartition("/")[0]:
        yield key
