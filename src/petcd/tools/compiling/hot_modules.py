"""The modules that mypyc compiles: those that run for every request or for every row.

The list excludes modules that are not performance-critical, and modules whose classes cannot be
compiled or must stay open to subclassing and patching:

    core/raft/errors.py     a compiled class cannot derive from AssertionError, as its exceptions do
    api/v3/lease.py    its handlers also get the JSON gateway's calls, which are not of type `Call`

A module with a class that derives from a compiled class must be compiled too.
"""

from importlib.util import find_spec

HOT: dict[str, tuple[str, ...]] = {
    "base": ("crc", "memory_budget", "scheduler", "steps", "task_start"),
    "base/go_text": ("json_strings", "quoting"),
    "wire": ("varint", "walking", "stepwise", "stamp", "canonical", "outlines", "splicing"),
    "wire/fast": ("hot", "hot_responses", "hot_puts", "hot_txn", "hot_client", "v2hot"),
    "core/auth": ("access", "key_ranges", "permissions", "simple_tokens"),
    "core/member": ("apply", "author_runs", "member", "meta", "quota"),
    "core/member/v2": (
        "view", "nodes", "notes", "markers", "paths", "expiry", "stats", "watch", "in_order",
    ),
    "core/mvcc": (
        "revision", "index", "keyspace", "store", "txn", "txn_response", "validation", "range",
        "history", "hashing", "loading", "compaction", "hidden_rows", "sorted_keys", "turnover",
        "delete", "entry", "key_map", "key_queue", "txn_plan", "walk", "row_sums", "authors",
    ),
    "core/mvcc/watch": ("events", "groups", "hub", "ranges", "stream", "delivery", "output"),
    "core/raft": (
        "configuration", "follower", "history", "kinds", "leader", "log", "node", "reads",
        "replica", "state", "two_voters", "types", "candidate", "voting",
    ),
    "storage": ("overlay", "pending_writes", "memory", "journal", "checksums", "data_size"),
    "storage/bbolt": ("reader", "writer"),
    "storage/lmdb": (
        "backend", "database_file", "file_space", "pages", "reader", "tables", "views",
    ),
    "storage/wal": ("log", "reader", "record"),
    "transport": (
        "hpack", "huffman", "router", "http", "listener", "server_connection",
        "scheduled_connection", "buffer_budget", "grpc_status", "call_meter",
    ),
    "transport/http1": ("server", "responder", "head", "body", "response", "connection"),
    "transport/http2": (
        "frame_format", "connection", "server", "responses", "client", "exchange", "stream",
        "output", "call", "client_call", "client_headers", "grpc_responses", "request_headers",
        "header_cache", "timed_headers", "timeouts", "deadlines", "abuse_limits",
    ),
    "transport/tls": ("record_io", "server_session"),
    "client/blocking": ("connection", "pool"),
    "cli/ctl/output": ("message_json",),
    "api": ("http",),
    "api/console": ("library_call",),
    "api/interceptors": ("request_gate",),
    "api/json_gateway": (
        "base64", "calls", "endpoints", "event_streams", "method_calls", "reading", "responses",
        "shapes", "stream_calls", "streams", "writing",
    ),
    "api/usage": ("tally", "row_scan", "request_keys", "metering"),
    "api/v2": (
        "keys", "responses", "go_json", "keys_request", "form", "endpoints", "listing_chunks",
        "listing", "listings",
    ),
    "api/v3": ("kv", "proposing", "callers", "take", "take_sources", "take_transactions"),
    "server": ("runtime",),
    "server/backup": ("recorder",),
    "server/cycle": (
        "applying", "change_listeners", "cycle_trigger", "effects", "linear_reads", "mailbox",
        "pending_requests", "proposal_queue", "proposals", "raft_cycles", "read_serving",
        "lost_proposals", "request_ids", "watch_catch_up",
    ),
    "server/durability": ("wal_thread", "wal_writer"),
    "server/process": ("long_steps",),
    "server/peers/rafthttp": (
        "messages", "streams", "stream_reader", "stream_writer", "peer", "network", "context",
        "append_stats",
    ),
    "tools/dns_server": ("replies", "ordering", "templates", "limited_report"),
}  # fmt: skip

# The subset of `HOT` that runs for every put and range request. The C compiler optimizes only these
# modules. The other modules in `HOT` are built with minimal optimization, which halves their
# compile time and makes them run about 5% slower.
HOTTEST: dict[str, tuple[str, ...]] = {
    "base": ("crc", "memory_budget", "scheduler", "steps"),
    "wire": ("varint", "walking", "stepwise", "canonical", "splicing"),
    "wire/fast": ("hot", "hot_responses", "hot_puts", "hot_client"),
    "core/member": ("apply", "member"),
    "core/mvcc": (
        "revision", "entry", "index", "key_map", "keyspace", "loading", "range", "store", "txn",
        "txn_plan", "walk", "sorted_keys",
    ),
    "core/raft": ("log",),
    "storage": ("pending_writes", "checksums", "data_size"),
    "storage/lmdb": ("tables",),
    "storage/wal": ("record",),
    "transport": ("call_meter", "scheduled_connection", "server_connection"),
    "transport/http1": ("responder",),
    "transport/http2": ("server", "responses", "stream", "call"),
    "api/v3": ("kv",),
    "server": ("runtime",),
    "server/cycle": ("pending_requests", "proposal_queue", "proposals"),
}  # fmt: skip


def hot_paths(package: str) -> list[str]:
    """Returns the paths of the hot modules under the directory `package`."""
    return [f"{package}/{inner}/{name}.py" for inner, names in HOT.items() for name in names]


def are_compiled() -> bool:
    """Returns whether the hot modules of this installation are compiled."""
    spec = find_spec("petcd.wire.varint")
    return spec is not None and not (spec.origin or "").endswith(".py")
