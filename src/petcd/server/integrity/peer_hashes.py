"""`GET /members/hashkv` on the peer port: returns this member's hash for a corruption check.

    {"revision":7}  ->  {"header":{"revision":9},"hash":2918347,"compact_revision":3}

As in etcd, the request has a JSON body, and revision 0 means the current revision. Zero-valued
fields are omitted from the response. The error strings must not change, because etcd members
recognize errors by their text.
"""

import json

from petcd.base.scheduler import BACKGROUND, Scheduler
from petcd.base.task_start import created_later
from petcd.core.cluster import format_id
from petcd.core.mvcc.errors import Compacted, FutureRevision
from petcd.core.mvcc.hashing import HashKV
from petcd.core.mvcc.store import Store
from petcd.server.peers.rafthttp.http_errors import send_error
from petcd.transport.http import Header, HttpHandler, HttpRequest, HttpResponder

_COMPACTED = "mvcc: required revision has been compacted"
_FUTURE = "mvcc: required revision is a future revision"
_JSON: Header = (b"content-type", b"application/json")


def hash_kv_handler(cluster_id: int, store: Store, scheduler: Scheduler) -> HttpHandler:
    """Return the HTTP handler for `/members/hashkv`."""
    headers: list[Header] = [(b"x-etcd-cluster-id", format_id(cluster_id).encode()), _JSON]

    def handle(request: HttpRequest, respond: HttpResponder) -> None:
        revision = asked_revision(request.body)
        if revision is None:
            send_error(respond, 400, "error unmarshalling request")
            return
        steps = created_later(store.hash_kv_steps, revision)
        scheduler.run(steps, answer, respond, name="hash", caller=respond, priority=BACKGROUND)

    def answer(respond: HttpResponder, outcome: tuple[HashKV, int] | Exception) -> None:
        if isinstance(outcome, Compacted | FutureRevision):
            text = _COMPACTED if isinstance(outcome, Compacted) else _FUTURE
            send_error(respond, 400, text)
        elif isinstance(outcome, Exception):
            send_error(respond, 500, str(outcome))
        else:
            found, revision = outcome
            fields: dict[str, object] = {"header": {"revision": revision}, "hash": found.hash}
            fields["compact_revision"] = found.compact_revision
            said = {name: value for name, value in fields.items() if value}
            body = json.dumps(said, separators=(",", ":")).encode()
            respond.send(200, headers, body)

    return handle


def asked_revision(body: bytes) -> int | None:
    """Return the revision in a request body, or None if the body is invalid."""
    try:
        fields = json.loads(body)
    except ValueError, RecursionError:
        return None
    revision = fields.get("revision", 0) if isinstance(fields, dict) else None
    return revision if isinstance(revision, int) and abs(revision) < 1 << 63 else None
