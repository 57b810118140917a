"""gRPC call metrics, under the names that Go gRPC servers use.

As in etcd, every combination of method and status code is exported from the start with the value 0.
Otherwise Prometheus would miss the first increase of a series when it computes a rate, because the
series would have no earlier sample.
"""

from collections.abc import Callable

from petcd.base.prometheus import LATENCY_BOUNDS_S, Family, Histogram, counter, histogram
from petcd.transport.grpc_status import CODE_NAMES
from petcd.transport.router import BIDI, CLIENT_STREAM, SERVER_STREAM, UNARY, Method, Router

_TYPES = {
    UNARY: "unary",
    SERVER_STREAM: "server_stream",
    CLIENT_STREAM: "client_stream",
    BIDI: "bidi_stream",
}
_LABELS = ("grpc_type", "grpc_service", "grpc_method")
# The default buckets of go-grpc-prometheus.
_BOUNDS_S = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0]
# The `type` labels of etcd 3.7's request duration histogram.
_REQUESTS = {
    "Range": "Range",
    "Put": "Put",
    "DeleteRange": "DeleteRange",
    "Txn": "Txn",
    "Compact": "Compaction",
    "LeaseGrant": "LeaseGrant",
    "LeaseRevoke": "LeaseRevoke",
}


class CallTimes:
    """Latency histograms per method, enabled by `--metrics extensive`."""

    def __init__(self, router: Router) -> None:
        self._histograms: dict[tuple[str, ...], Histogram] = {}
        self._requests: dict[tuple[str, str], Histogram] = {}
        for method in router.methods():
            method.observe_s = self._observer(method)

    def _observer(self, method: Method) -> Callable[[float, int], None]:
        durations = self._histograms[_names(method)] = Histogram(_BOUNDS_S)
        kind = _REQUESTS.get(method.name)
        if kind is None:
            return lambda duration_s, code: durations.observe(duration_s)
        ended = [Histogram(LATENCY_BOUNDS_S), Histogram(LATENCY_BOUNDS_S)]
        self._requests[kind, "true"], self._requests[kind, "false"] = ended

        def observe(duration_s: float, code: int) -> None:
            durations.observe(duration_s)
            ended[code != 0].observe(duration_s)

        return observe

    def families(self) -> list[Family]:
        """Return the latency histograms by method, and by request type and success."""
        requests = histogram(
            "etcd_server_request_duration_seconds",
            "Time to serve a request, by type and outcome.",
            [(labels, found) for labels, found in self._requests.items() if any(found.counts)],
            by=("type", "success"),
        )
        handling = histogram(
            "grpc_server_handling_seconds",
            "Time to serve a gRPC call, by method.",
            list(self._histograms.items()),
            by=_LABELS,
        )
        return [handling, requests]


def call_families(router: Router) -> list[Family]:
    """Return the call and message counters of all methods."""
    methods = [(_names(method), method) for method in router.methods()]
    return [
        _by_version(router),
        counter(
            "grpc_server_started_total",
            "gRPC calls that have begun, by method.",
            [(names, method.started) for names, method in methods],
            by=_LABELS,
        ),
        counter(
            "grpc_server_handled_total",
            "gRPC calls that have ended, by method and status code.",
            [
                ((*names, CODE_NAMES[code]), count)
                for names, method in methods
                for code, count in enumerate(method.handled)
            ],
            by=(*_LABELS, "grpc_code"),
        ),
        counter(
            "grpc_server_msg_received_total",
            "gRPC request messages, by method.",
            [(names, method.msg_received) for names, method in methods],
            by=_LABELS,
        ),
        counter(
            "grpc_server_msg_sent_total",
            "gRPC response messages, by method.",
            [(names, method.msg_sent) for names, method in methods],
            by=_LABELS,
        ),
    ]


def _by_version(router: Router) -> Family:
    found: dict[tuple[str, ...], int] = {}
    for method in router.methods():
        kind = "unary" if method.kind == UNARY else "stream"
        for version, calls in method.started_by.items():
            found[kind, version] = found.get((kind, version), 0) + calls.count
    return counter(
        "etcd_server_client_requests_total",
        "gRPC calls, by the API version that the client states.",
        sorted(found.items()),
        by=("type", "client_api_version"),
    )


def _names(method: Method) -> tuple[str, str, str]:
    return _TYPES[method.kind], method.service, method.name
