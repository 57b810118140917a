"""Reports a caller whose connections or requests a member keeps rejecting.

The caller gets each error, but an operator often sees only that an application is down. Single
rejections are routine: a token expires, or someone mistypes a password. A rejection therefore
counts only while one host keeps getting the same error.

Invariant: whatever callers send, the memory, the log rate and the number of conditions are bounded.
"""

import re
from collections.abc import Callable
from typing import Any

from petcd.server.observability.log import LogLines
from petcd.transport import grpc_status as status
from petcd.transport.rejections import Cause, Rejection, rejections

SPAN_S_MIN = 8.0
REJECTIONS_MIN = 4
GAP_S_MAX = 20.0
"""The longest pause between the rejections of one series. Clients back off."""
ROUTINE_GAP_S_MAX = 4.5
"""The longest pause for errors that healthy clients and periodic health checks also get."""
SERIES_MAX = 256
ERROR_CHARACTERS_MAX = 200
# A retry cannot cure these errors. The other codes are results, or effects of the cluster's state.
_GAPS_S = {
    **dict.fromkeys((status.INVALID_ARGUMENT, status.RESOURCE_EXHAUSTED), GAP_S_MAX),
    **dict.fromkeys(
        (status.PERMISSION_DENIED, status.UNAUTHENTICATED, status.OUT_OF_RANGE, status.NOT_FOUND),
        ROUTINE_GAP_S_MAX,
    ),
}
# Doctor, the console and monitoring tools call the other methods to learn what their user may see.
_APPLICATION_METHODS = re.compile(rb"\.(KV|Watch|Lock|Election)/|/Authenticate|/Lease(Grant|Keep)")
_QUOTED = re.compile(r'".*"', re.DOTALL)  # a user or a prefix, which other users must not see
_WITHOUT_DIGITS = str.maketrans("", "", "0123456789")


class RejectedCallers:
    """Observes the rejections of one port."""

    def __init__(self, log: LogLines, now_s: Callable[[], float]) -> None:
        self._log, self._now_s = log, now_s
        # host, user and error -> the first time, the last time and the number of rejections
        self._series: dict[tuple[str, ...], tuple[float, float, int]] = {}
        self._quiet_until_s: dict[str, float] = {}

    def client_connection(self, why: Rejection, address: str, count: int) -> None:
        """Implement `Listener.on_rejected` for the client port."""
        rejections(self._log.warn)(why, address, count)
        if why.cause is Cause.DISTRUST:
            self._note("a certificate is rejected repeatedly on the client port", address, why.text)
        elif why.cause is not Cause.ABANDONED:
            gap_s = GAP_S_MAX if why.cause is Cause.HTTP2 else ROUTINE_GAP_S_MAX
            self._note("a client's connections are rejected repeatedly", address, why.text, gap_s)

    def peer_connection(self, why: Rejection, address: str, count: int) -> None:
        """Implement `Listener.on_rejected` for the peer port."""
        rejections(self._log.warn)(why, address, count)
        if why.cause is Cause.DISTRUST:
            self._note("a certificate is rejected repeatedly on the peer port", address, why.text)
        elif why.cause is not Cause.ABANDONED:
            self._note(
                "connections to the peer port are rejected repeatedly",
                address,
                why.text,
                ROUTINE_GAP_S_MAX,
            )

    def request(self, call: Any, code: int, text: str) -> None:
        """Implement `Method.on_failure`."""
        if code in _GAPS_S and _APPLICATION_METHODS.search(call.method.path):
            self._note(
                "a client's requests are rejected repeatedly",
                call.peer,
                _QUOTED.sub("...", text),
                _GAPS_S[code],
                method=call.method.name,
                user=call.identity.user if call.identity else "",
            )

    def http_request(self, why: str, address: str) -> None:
        """Implement `HttpEndpoints.on_rejected`."""
        self._note("a client's requests are rejected repeatedly", address, why, ROUTINE_GAP_S_MAX)

    def _note(
        self, message: str, address: str, error: str, gap_s: float = GAP_S_MAX, **fields: str
    ) -> None:
        now_s, host, error = self._now_s(), address.rpartition(":")[0], error[:ERROR_CHARACTERS_MAX]
        key = host, fields.get("user", ""), error.translate(_WITHOUT_DIGITS)  # Sizes vary.
        first_s, last_s, count = self._series.pop(key, (now_s, now_s, 0))
        first_s, count = (now_s, 1) if now_s - last_s > gap_s else (first_s, count + 1)
        self._series[key] = first_s, now_s, count
        if len(self._series) > SERIES_MAX:
            del self._series[next(iter(self._series))]
        is_lasting = count >= REJECTIONS_MIN and now_s - first_s >= SPAN_S_MIN
        if is_lasting and now_s >= self._quiet_until_s.get(message, now_s):
            self._quiet_until_s[message] = now_s + ROUTINE_GAP_S_MAX
            self._log.warn(message, source=host or "local", error=error, **fields)
