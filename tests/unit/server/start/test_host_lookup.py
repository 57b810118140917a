"""When two lists of URLs lead to the same places, and how long names are looked up."""

import asyncio

import pytest

from petcd.server.start.host_lookup import RESOLVE_TIMEOUT_S, are_same_urls, look_up_urls
from petcd.transport.name_lookups import NameLookups
from tests.support.dns.fake_names import KnownNames
from tests.support.harness.skipping_loop import run_skipping
from tests.support.raft.peer_endpoints import Lines

NAMES = {"a": ("10.0.0.1", 0.0), "late": ("10.0.0.2", 7.5)}


def compare(ours, theirs):
    """Whether they are the same, and after how many seconds that was known."""
    found = []

    async def main():
        lookups = NameLookups(KnownNames(**NAMES).look_up)
        places = await look_up_urls({*ours, *theirs}, lookups, Lines())
        found.append(are_same_urls(ours, theirs, places))
        found.append(asyncio.get_running_loop().time())

    run_skipping(main())
    return found


@pytest.mark.parametrize(
    ("ours", "theirs", "same"),
    [
        (["http://127.1:1"], ["http://127.0.0.1:1"], True),
        (["http://a:1"], ["http://10.0.0.1:1"], True),
        (["http://a:1", "http://a:2"], ["http://a:2", "http://a:1"], True),
        (["http://127.1:1"], ["http://127.0.0.1:2"], False),
        (["http://localhost:1"], ["http://localhost:1"], True),
        (["http://localhost:1"], ["http://127.0.0.1:1"], False),
        (["http://127.0.0.1:1"], ["https://127.0.0.1:1"], False),
        (["http://127.0.0.1:1"], [], False),
        (["unix://a:1"], ["unix://10.0.0.1:1"], False),
    ],
)
def test_urls_are_the_same_when_their_names_lead_to_the_same_place(ours, theirs, same):
    assert compare(ours, theirs) == [same, 0.0]


def test_a_name_may_come_into_dns_after_the_member_has_started():
    assert compare(["http://late:1"], ["http://10.0.0.2:1"]) == [True, 8.0]


def test_names_that_nobody_knows_are_given_up_when_the_time_is_up():
    urls = ["http://x:1", "http://y:1", "http://a:1"]
    assert compare(urls, ["http://10.0.0.1:1"]) == [False, RESOLVE_TIMEOUT_S]
