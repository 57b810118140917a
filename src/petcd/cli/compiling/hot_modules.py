"""The modules that mypyc compiles: those that run for every request or for every row.

The list excludes modules that are not performance-critical, and modules whose classes cannot be
compiled or must stay open to subclassing and patching:

    raft/errors.py     a compiled class cannot derive from AssertionError, as its exceptions do
    raft/logger.py     the server's logger derives from its class
    api/v3/lease.py    its handlers also get the JSON gateway's calls, which are not of type `Call`

A module with a class that derives from a compiled class must be compiled too.
"""

from importlib.util import find_spec

HOT: dict[str, tuple[str, ...]] = {
    "wire": (
        "varint", "walking", "hot", "hot_responses", "hot_puts", "hot_txn", "hot_client", "v2hot",
        "stepwise",
    ),
    "raft": (
        "candidate", "config", "core", "election", "follower", "inflights", "kinds", "leader",
        "log", "membership", "progress", "quorum", "rawnode", "read_only", "reads", "ready",
        "replication", "sizes", "step", "storage", "storage_acks", "tracker", "types", "unstable",
    ),
    "mvcc": (
        "revision", "index", "keyspace", "store", "txn", "txn_response", "validation", "range",
        "history", "hashing", "loading", "compaction", "hidden_rows", "sorted_keys", "turnover",
        "delete", "entry", "key_map", "key_queue", "step_budget", "txn_plan",
        "watch_events", "watch_groups", "watch_hub", "watch_ranges", "watch_stream",
        "watch_delivery", "watch_output",
    ),
    "storage": (
        "wal", "wal_reader", "wal_record", "overlay", "pending_writes", "lmdb_backend", "memory",
        "journal", "bbolt_reader", "bbolt_writer", "lmdb_pages",
    ),
    "server/backup": ("recorder",),
    "base": ("memory_budget",),
    "scheduling": ("scheduler",),
    "transport": (
        "hpack", "huffman", "router", "http", "listener", "server_connection",
        "scheduled_connection", "buffer_budget", "grpc_status", "call_meter",
    ),
    "transport/tls": ("record_io", "server_session"),
    "transport/http1": ("server", "responder", "head", "body", "response", "connection"),
    "transport/http2": (
        "frame_format", "connection", "server", "responses", "client", "exchange", "stream",
        "output", "call", "client_call", "client_headers", "grpc_responses", "request_headers",
        "header_cache", "timed_headers", "timeouts", "deadlines", "abuse_limits",
    ),
    "client/blocking": ("connection", "pool"),
    "peer": (
        "messages", "streams", "stream_reader", "stream_writer", "peer", "network", "context",
        "append_stats",
    ),
    "auth": ("access", "key_ranges", "permissions", "simple_tokens"),
    "go_text": ("json_strings",),
    "json_gateway": (
        "base64", "calls", "endpoints", "event_streams", "method_calls", "reading", "responses",
        "shapes", "stream_calls", "streams", "writing",
    ),
    "member": ("apply", "member", "meta", "quota"),
    "member/v2": ("view", "nodes", "notes", "markers", "paths", "expiry", "stats", "watch"),
    "api": ("http",),
    "usage": ("tally", "row_scan", "request_keys"),
    "api/usage": ("metering",),
    "api/v3": ("kv", "proposing", "callers"),
    "api/v2": (
        "keys", "responses", "go_json", "keys_request", "form", "endpoints",
        "listing_chunks", "listing", "listings",
    ),
    "server": (
        "applying", "change_listeners", "cycle_trigger", "effects", "linear_reads", "long_steps",
        "mailbox", "pending_requests", "proposal_queue", "proposals", "raft_cycles",
        "read_serving", "request_gate", "request_ids", "runtime", "wal_thread", "wal_writer",
        "watch_catch_up",
    ),
}  # fmt: skip

# The subset of `HOT` that runs for every put and range request. The C compiler optimizes only these
# modules. The other modules in `HOT` are built with minimal optimization, which halves their
# compile time and makes them run about 5% slower.
HOTTEST: dict[str, tuple[str, ...]] = {
    "wire": ("varint", "walking", "hot", "hot_responses", "hot_puts", "hot_client"),
    "raft": ("sizes",),
    "mvcc": (
        "revision",
        "entry",
        "index",
        "key_map",
        "keyspace",
        "loading",
        "range",
        "store",
        "txn",
        "txn_plan",
    ),
    "storage": ("wal_record", "pending_writes"),
    "base": ("memory_budget",),
    "scheduling": ("scheduler",),
    "transport": ("call_meter", "scheduled_connection", "server_connection"),
    "transport/http1": ("responder",),
    "transport/http2": ("server", "responses", "stream", "call"),
    "member": ("apply", "member"),
    "api/v3": ("kv",),
    "server": ("pending_requests", "proposal_queue", "proposals", "runtime"),
}


def hot_paths(package: str) -> list[str]:
    """Returns the paths of the hot modules under the directory `package`."""
    return [f"{package}/{inner}/{name}.py" for inner, names in HOT.items() for name in names]


def are_compiled() -> bool:
    """Returns whether the hot modules of this installation are compiled."""
    spec = find_spec("petcd.wire.varint")
    return spec is not None and not (spec.origin or "").endswith(".py")
