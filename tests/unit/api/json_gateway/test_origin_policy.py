"""Which web pages may use plain mode."""

import pytest

from petcd.api.json_gateway.origin_policy import OriginError, OriginPolicy
from petcd.transport.http import HttpRequest

CORS = [(b"access-control-allow-origin", b"?")]


def admit(pages: OriginPolicy, **headers: str) -> list[tuple[bytes, bytes]] | int:
    """The response headers, or the status of the rejection."""
    fields = [(name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()]
    try:
        return pages.admit(HttpRequest("GET", "/", fields, b"", "peer"), CORS)
    except OriginError as refused:
        return refused.status


def test_non_browser_clients_are_not_checked() -> None:
    assert admit(OriginPolicy(), host="127.0.0.1:2379") == []
    assert admit(OriginPolicy()) == []


def test_only_same_origin_pages_are_allowed_by_default() -> None:
    here = "localhost:2379"
    assert admit(OriginPolicy(), host=here, origin="http://localhost:2379") == []
    assert admit(OriginPolicy(), host=here, sec_fetch_site="same-origin") == []
    assert (
        admit(OriginPolicy(), host=here, sec_fetch_site="cross-site", sec_fetch_mode="navigate")
        == []
    )
    for origin in ("http://localhost:8080", "http://other.example", "null", "http://[", ""):
        assert admit(OriginPolicy(), host=here, origin=origin) == 403, origin
    for site in ("cross-site", "same-site"):
        assert (
            admit(OriginPolicy(), host=here, sec_fetch_site=site, sec_fetch_mode="no-cors") == 403
        )


def test_listed_origins_are_allowed_and_get_cors_headers() -> None:
    named = OriginPolicy(origins=["http://console.example"])
    found = admit(named, host="localhost", origin="http://console.example")
    assert isinstance(found, list) and found[0] == CORS[0]
    assert admit(named, host="localhost", origin="http://other.example") == 403
    assert (
        admit(OriginPolicy(origins=["*"]), host="localhost", origin="http://other.example") == found
    )


@pytest.mark.parametrize(
    "host",
    [
        *("127.0.0.1", "10.0.0.7:2379", "[::1]:2379", "localhost:2379", "etcd-0:2379"),
        *("etcd.default.svc", "etcd.default.svc.cluster.local:2379", "Store.Example:2379"),
    ],
)
def test_hosts_that_an_attacker_cannot_register_are_allowed(host: str) -> None:
    assert admit(OriginPolicy(hosts=["store.example"]), host=host) == []


@pytest.mark.parametrize("host", ["page.example:2379", "1.2.3.4.example", "store.example.", "a.b"])
def test_dns_rebinding_is_rejected(host: str) -> None:
    assert (
        admit(OriginPolicy(hosts=["store.example"]), host=host, sec_fetch_site="same-origin") == 421
    )
    assert isinstance(admit(OriginPolicy(hosts=["*"]), host=host), list)
