"""After `config apply` the diff is empty, and `config rollback` restores the prefix exactly."""

from collections.abc import Iterator
from itertools import count
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import petcd
from petcd.cli.keys import config
from tests.support.tools.config_site import ConfigSite

NAMES = st.sampled_from([*"abcdefghijklmnop", "a/b", "ü", "no"])
VALUES = st.dictionaries(NAMES, st.sampled_from(["", "no", "010", "1.10", "\n"]), min_size=1)
WRITES = st.lists(
    st.tuples(st.sampled_from(["put", "delete", "leased", "outside"]), NAMES), max_size=4
)
_numbers = count()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConfigSite]:
    with petcd.Server() as server, server.client() as client:
        yield ConfigSite(client, server.endpoint, tmp_path_factory.mktemp("config"), "")


@settings(max_examples=30, deadline=None, derandomize=True)
@given(old=VALUES, new=VALUES, writes=WRITES, ops_max=st.sampled_from([12, 128]))
def test_apply_and_rollback_are_exact_beside_another_writer(
    site, old, new, writes, ops_max
) -> None:
    site.prefix, client, write = f"/{next(_numbers)}/", site.client, config.write
    lease, states, pending = client.lease(1000, renew=False), [], list(writes)

    def permanent() -> dict[str, str]:
        return {key: value for key, value in site.content().items() if "live" not in key}

    def interfere_and_write(*arguments, **options):
        kind, name = pending.pop() if pending else ("", "")
        if kind == "delete":
            client.delete(site.prefix + name)
        elif kind == "leased":
            client.put(f"{site.prefix}{name}live", "1", lease=lease)
        elif kind:
            client.put(site.prefix + name if kind == "put" else name, "theirs")
        states.append((permanent(), site.revision))
        return write(*arguments, **options)

    assert site.apply(old).code == 0
    start, limit = site.revision, f"--max-txn-ops={ops_max}"
    with patch.object(config, "write", interfere_and_write):
        ran = site.apply(new, limit)
    assert (ran.code, permanent()) == (0, new)
    assert site.run("diff", site.file(new)).code == 0
    if "applied at" in ran.out and states[-1][0] != new:
        before, revision = states[-1]
        assert site.revision == revision + 1
        assert site.run("rollback", "--yes", limit).code == 0
        assert permanent() == before
    pending += writes
    with patch.object(config, "write", interfere_and_write):
        assert site.run("rollback", "--yes", "--to", start, limit).code == 0
    assert permanent() == old
    leased = client.leases.status(lease.id, keys=True).keys
    assert len(leased) == len(site.content()) - len(old)
