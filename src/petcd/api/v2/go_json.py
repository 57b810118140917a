"""Encodes v2 nodes and events byte for byte as Go's JSON encoder does.

Empty fields are omitted, and the field order matches etcd's.
"""

from collections.abc import Generator
from datetime import UTC, datetime
from typing import Final

from petcd.api.v2.listing_chunks import Fragment, Timed
from petcd.base.go_text.json_strings import end_of_chunk, quote_json
from petcd.core.member.v2.nodes import Event, Node

# A longer value is encoded in chunks of this length. Escaping can take 50 ns per byte.
LONG_BYTES: Final = 32 << 10
_EMPTY_VALUE: Final = b'"value":""'
_NS_PER_S: Final = 1_000_000_000


def file_json(path: bytes, value: bytes, modified: int, created: int) -> bytes:
    """Encode a file node that has no TTL."""
    return b'{"key":%b,"value":%b,"modifiedIndex":%d,"createdIndex":%d}' % (
        quote_json(path),
        quote_json(value),
        modified,
        created,
    )


def node_json(node: Node, now_ns: int) -> bytes:
    """Encode a node without its children. The remaining TTL is computed from `now_ns`."""
    if node.value is not None and not node.expiration_ns:
        return file_json(node.path, node.value, node.modified, node.created)
    return text_at(leaf_of(node), now_ns)


def text_at(fragment: Fragment, now_ns: int) -> bytes:
    """Return a JSON fragment as bytes.

    If the fragment has a TTL field, the field is set to the time that remains at Unix time
    `now_ns`.
    """
    return fragment if isinstance(fragment, bytes) else fragment.at(now_ns)


def leaf_of(node: Node) -> Fragment:
    """Return the JSON fragment for a node without its children.

    If the node expires, its remaining TTL is not yet in the fragment. `text_at` inserts it when it
    converts the fragment to bytes.
    """
    if node.value is not None and not node.expiration_ns:
        return file_json(node.path, node.value, node.modified, node.created)
    return _fragment(node, closing_of(node))


def opening_of(node: Node) -> Fragment:
    """Return the start of a directory's JSON object: the fields that precede its children."""
    return _fragment(node, b"")


def closing_of(node: Node) -> bytes:
    """Return the fields that follow a node's children, and the closing brace."""
    tail = _tail(node)
    return b",%b}" % tail if tail else b"}"


def _fragment(node: Node, after: bytes) -> Fragment:
    parts = []
    if node.path:
        parts.append(b'"key":' + quote_json(node.path))
    if node.value is not None:
        parts.append(b'"value":' + quote_json(node.value))
    if node.is_dir:
        parts.append(b'"dir":true')
    before = b"{" + b",".join(parts)
    if not node.expiration_ns:
        return before + after
    expiration = time_text(node.expiration_ns).encode()
    return Timed(b'%b,"expiration":"%b"' % (before, expiration), node.expiration_ns, after)


def _tail(node: Node) -> bytes:
    parts = []
    if node.modified:
        parts.append(b'"modifiedIndex":%d' % node.modified)
    if node.created:
        parts.append(b'"createdIndex":%d' % node.created)
    return b",".join(parts)


def event_json(event: Event, now_ns: int, with_nodes: bool = True) -> bytes:
    """Encode an event with a trailing newline. If `with_nodes` is false, encode only its action."""
    action = b'{"action":"%b"' % event.action.encode()
    if not with_nodes:
        return action + b"}\n"
    node = node_json(event.node, now_ns)
    if event.prev is None:
        return b'%b,"node":%b}\n' % (action, node)
    return b'%b,"node":%b,"prevNode":%b}\n' % (action, node, node_json(event.prev, now_ns))


def is_long(event: Event) -> bool:
    """Return whether an event has a value that is too long for `event_json`."""
    node, prev = event.node, event.prev
    if node.value is not None and len(node.value) > LONG_BYTES:
        return True
    return prev is not None and prev.value is not None and len(prev.value) > LONG_BYTES


def event_steps(event: Event, now_ns: int) -> Generator[None, None, list[bytes]]:
    """Encode an event like `event_json`, in short steps, and return the parts of the JSON."""
    prev = None if event.prev is None else _emptied(event.prev)
    outline = event_json(Event(event.action, _emptied(event.node), prev, event.index), now_ns)
    around = outline.split(_EMPTY_VALUE)
    parts = [around.pop(0)]
    for node in (event.node, event.prev):
        if node is not None and node.value is not None:
            parts.append(_EMPTY_VALUE[:-1])
            value, pos = node.value, 0
            while pos < len(value):
                stop = end_of_chunk(value, pos + LONG_BYTES, len(value))
                parts.append(quote_json(value[pos:stop])[1:-1])
                pos = stop
                yield
            parts.append(b'"' + around.pop(0))
    return parts


def _emptied(node: Node) -> Node:
    value = None if node.value is None else b""
    return Node(node.path, value, node.is_dir, node.modified, node.created, node.expiration_ns)


def time_text(time_ns: int) -> str:
    """Format a time as RFC 3339 in UTC, with up to nine fractional digits and no trailing zeros."""
    seconds, rest = divmod(time_ns, _NS_PER_S)
    whole = datetime.fromtimestamp(min(seconds, 253402300799), UTC).strftime("%Y-%m-%dT%H:%M:%S")
    fraction = f".{rest:09d}".rstrip("0").rstrip(".")
    return f"{whole}{fraction}Z"
