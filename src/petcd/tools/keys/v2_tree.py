"""Reads and writes the directories and files of the v2 API.

The whole tree is read in one request, because separate v2 requests could see different states of
the store. Hidden nodes, whose names start with `_`, are not listed by the v2 API and so are not
dumped.
"""

import time
from collections.abc import Iterator
from typing import Final

from petcd.client.v2.errors import EndpointFailure, KeysError
from petcd.client.v2.keys import Keys
from petcd.client.v2.keys import Node as Found
from petcd.tools import ToolError
from petcd.tools.keys.file import Dump
from petcd.tools.keys.lines import Node

NOT_FOUND: Final = 100
CONCURRENT_WRITE_CODES: Final = (102, 105)
"""The codes of the v2 errors "Not a file" and "Key already exists". During a load, they mean that
another client has written the node since the load read it."""
FAILURES_MAX: Final = 3
"""Maximum number of attempts to write one v2 node. A write is retried if its endpoint fails."""


def nodes_below(top: Found) -> Iterator[Node]:
    """Yield `top` and its descendants depth-first, omitting the root directory."""
    rest = [top]
    while rest:
        node = rest.pop()
        if node.key not in ("", "/"):
            # The server reports no TTL for a node that has expired but is not yet deleted.
            ttl_s = max(node.ttl_s, 1) if node.expiration else 0
            yield Node(node.key, None if node.is_dir else node.value, ttl_s)
        rest += reversed(node.nodes or [])


def restore_ttls(keys: Keys, directories: list[tuple[Node, float]], timeout_s: float) -> None:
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


def read_tree(keys: Keys, top: str, timeout_s: float) -> dict[str, str | None]:
    """Read `top` and its descendants. Map each key to its value, or to None for a directory."""
    try:
        root = keys.get(top, time.monotonic() + timeout_s, True, False, True).node
    except KeysError as error:
        if error.code != NOT_FOUND:
            raise
        return {}
    return {node.key: node.value for node in nodes_below(root)}


def write_node(
    keys: Keys, node: Node, current: dict[str, str | None], existing: str, timeout_s: float
) -> str:
    """Write a node, and return the outcome: "new", "replaced", "unchanged" or "kept".

    If another client has written the node concurrently, or an endpoint fails, reread the node into
    `current` and decide again whether to write it.
    """
    failures = 0
    while (what := outcome_of(node, current, existing)) in ("new", "replaced"):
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
        current |= read_tree(keys, node.key, timeout_s)
    return what


def outcome_of(node: Node, current: dict[str, str | None], existing: str) -> str:
    """Return what loading `node` would do, given the cluster's nodes in `current`: "new",
    "unchanged", "replaced" or "kept". An existing directory is never replaced."""
    if node.key not in current:
        return "new"
    if node.value == current[node.key]:
        return "unchanged"
    is_file = node.value is not None and current[node.key] is not None
    return "replaced" if existing == "replace" and is_file else "kept"


def check_conflicts(dump: Dump, current: dict[str, str | None], existing: str) -> None:
    """Raise ToolError if a node of the dump conflicts with the cluster's nodes in `current`.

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
            raise ToolError(f"{text}; nothing was written; delete the file first")
        if existing == "keep" or outcome_of(node, current, existing) != "kept":
            continue
        if existing == "replace":
            text = f"line {number}: {node.key} is a file on one side and a directory on the other"
            raise ToolError(f"{text}; nothing was written; delete the existing key first")
        text = f"line {number}: {node.key} already exists with a different value"
        advice = "pass --existing=keep or --existing=replace"
        raise ToolError(f"{text}; nothing was written; {advice}")


def _ancestors(key: str) -> Iterator[str]:
    """Yield the ancestor directories of `key`, omitting the root."""
    while key := key.rpartition("/")[0]:
        yield key
