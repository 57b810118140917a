"""The proxy's `etcd_proxy_*` metrics, which match etcd's."""

from collections import Counter
from collections.abc import Sequence

from petcd.base.prometheus import Family, Histogram, text_of

_BOUNDS_S = [0.0005 * 2**power for power in range(13)]
_METHODS = frozenset(("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"))
"""The HTTP methods that get their own metric label value. All other methods are labelled `OTHER`,
so that clients cannot create unlimited time series."""

ZERO_ENDPOINTS = "zero_endpoints"
FAILED_SENDING = "failed_sending_request"
FAILED_GETTING = "failed_getting_response"


class ProxyMetrics:
    """The metrics of one proxy."""

    def __init__(self) -> None:
        # In each of these mappings, the key is the tuple of a time series' label values.
        self._requests: Counter[tuple[str, ...]] = Counter()
        self._handled: Counter[tuple[str, ...]] = Counter()
        self._dropped: Counter[tuple[str, ...]] = Counter()
        self._durations: dict[tuple[str, ...], Histogram] = {}

    def received(self, method: str) -> None:
        """Count an incoming request."""
        self._requests[(_label(method),)] += 1

    def handled(self, method: str, status: int, took_s: float) -> None:
        """Count a member's response and record its latency."""
        name = _label(method)
        self._handled[name, str(status)] += 1
        self._durations.setdefault((name,), Histogram(_BOUNDS_S)).observe(took_s)

    def dropped(self, method: str, error: str) -> None:
        """Count a failure to forward a request, even if another member then handles the request."""
        self._dropped[_label(method), error] += 1

    def render(self, others: Sequence[Family] = ()) -> bytes:
        """Render these metrics, followed by `others`, in the Prometheus text format."""
        return text_of(
            [
                _counted("requests", "Requests by method.", ("method",), self._requests),
                _counted(
                    "handled",
                    "Requests to which a member responded.",
                    ("method", "code"),
                    self._handled,
                ),
                _counted(
                    "dropped",
                    "Requests that could not be forwarded.",
                    ("method", "proxying_error"),
                    self._dropped,
                ),
                Family(
                    "etcd_proxy_handling_duration_seconds",
                    "Latency until a member's response headers arrived, by method.",
                    "histogram",
                    ("method",),
                    list(self._durations.items()),
                ),
                *others,
            ]
        )


def _counted(
    name: str, text: str, labels: tuple[str, ...], counter: Counter[tuple[str, ...]]
) -> Family:
    return Family(f"etcd_proxy_{name}_total", text, "counter", labels, list(counter.items()))


def _label(method: str) -> str:
    return method if method in _METHODS else "OTHER"
