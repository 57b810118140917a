"""The audit log (`--audit-log`): one line of JSON for each client call.

    calls, http_requests   record the caller, the request and the outcome, on the event loop
    log                    buffers the records until a worker has written them
    lines                  formats the lines, in the worker
    reading                reads the newest lines back, for the console

Actions that members take by themselves, such as revoking an expired lease, are not logged. The
exception is a Raft snapshot, because it sends the whole store to another host.
"""

from petcd.server.audit.log import AuditLog

__all__ = ["AuditLog"]
