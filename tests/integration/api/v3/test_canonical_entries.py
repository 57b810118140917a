"""However a client encodes a request, the Raft log gets the canonical encoding."""

import contextlib
import random

import pytest

from petcd.client.errors import ClientError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.internal import InternalRaftRequest
from petcd.wire.stamp import OWN_MARK, stamp_field
from tests.support.members.running_member import starting
from tests.support.protocols.varied_encodings import requests, varied

start = pytest.fixture(starting)


@pytest.mark.parametrize("seed", range(2))
def test_varied_requests_become_the_entries_of_their_canonical_forms(start, seed):
    def entries_of(name, encode):
        member, entries = start(name), []
        member.server.engine.member.applier.before_entry = lambda _, data: entries.append(data)
        for path, request in requests(random.Random(seed), 300):
            with contextlib.suppress(ClientError):
                member.connection.unary(path.encode(), encode(request), 10.0)
        for data in entries:
            canonical = InternalRaftRequest.decode(data).encode()
            marks = (b"", OWN_MARK)
            assert data in [canonical + mark + stamp_field(data) for mark in marks]
        found = [parse_internal(data)[1:] for data in entries]
        return [(field, body) for field, body in found if field < 1300]  # not the member's own

    chance = random.Random(seed)
    expected = entries_of("plain", lambda request: request.encode())
    assert entries_of("varied", lambda request: varied(request, chance)) == expected
    assert len({field for field, _ in expected}) == 12
