"""`GET /petcd/log-position` on the peer port: the term and index of the last Raft log entry.

`petcd recover` compares the survivors of a quorum loss by these values. etcd's status has only the
current term and the commit index, which do not show which member has the most recent log.
"""

import json

from petcd.core.member import Member
from petcd.transport.http import HttpRequest, HttpResponder

LOG_POSITION_PATH = "/petcd/log-position"


def serve_log_position(member: Member, request: HttpRequest, respond: HttpResponder) -> None:
    """Respond with JSON such as `{"term": 7, "index": 5120, "empty": false}`."""
    log = member.log
    # Only a bootstrap writes entries in term 1, and only a restore adds keys to them.
    is_empty = log.last_term <= 1 and member.store.revision == 1
    body = json.dumps({"term": log.last_term, "index": log.last, "empty": is_empty})
    respond.send(200, [(b"content-type", b"application/json")], body.encode())
