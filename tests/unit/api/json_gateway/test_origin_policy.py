"""Which web pages may use plain mode."""

import pytest

from petcd.api.json_gateway.origin_policy import OriginError, OriginPolicy
from petcd.transport.http import HttpRequest

CORS = [(b"access-control-allow-origin", b"?")]


def admit(pages: OriginPolicy, **headers: str) -> list[tuple[bytes, bytes]] | int:
    """The headers for the answer, or the status of the refusal."""
    fields = [(name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()]
    try:
        return pages.admit(HttpRequest("GET", "/", fields, b"", "peer"), CORS)
    except OriginError as refused:
        return refused.status


def test_clients_that_are_no_browsers_are_not_asked() -> None:
    assert admit(OriginPolicy(), host="127.0.0.1:2379") == []
    assert admit(OriginPolicy()) == []


def test_only_pages_of_this_server_may_use_it() -> None:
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


def test_pages_that_are_named_may_use_it_and_see_the_answer() -> None:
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
def test_names_that_nobody_else_can_own_are_this_servers(host: str) -> None:
    assert admit(OriginPolicy(hosts=["store.example"]), host=host) == []


@pytest.mark.parametrize("host", ["page.example:2379", "1.2.3.4.example", "store.example.", "a.b"])
def test_a_page_cannot_lead_its_own_name_here(host: str) -> None:
    assert (
        admit(OriginPolicy(hosts=["store.example"]), host=host, sec_fetch_site="same-origin") == 421
    )
    assert isinstance(admit(OriginPolicy(hosts=["*"]), host=host), list)
