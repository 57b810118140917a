"""A grant replaces the permission on its range, and etcdctl warns of wider ranges."""

from collections.abc import Iterator

import pytest

import petcd


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with petcd.Server() as server, server.client() as client:
        yield client.endpoints[0]


@pytest.mark.parametrize(
    ("grants", "kept"),
    [
        (["read /a", "readwrite /a --prefix", "read /a --prefix"], ""),
        (["readwrite / --prefix", "read /a"], "write access .[/, 0)"),
        (["readwrite /a --from-key", "read /b --from-key"], "write access .[/a, <open"),
        (["readwrite /a --prefix", "read /a --prefix"], ""),
        (["read /a", "read /a --prefix", "readwrite /a --prefix"], ""),
        (["read / --prefix", "write /a"], ""),
        (["readwrite /a", "read /a --prefix"], ""),
        (["readwrite /a /b", "read /b"], ""),
        (["readwrite /a /b", "read /a --from-key"], ""),
    ],
)
def test_a_grant_warns_only_if_wider_access_remains(etcdctl, endpoint, grants, kept) -> None:
    etcdctl("role", "delete", "r", ENDPOINTS=endpoint)
    etcdctl("role", "add", "r", ENDPOINTS=endpoint)
    for grant in grants:
        ran = etcdctl("role", "grant-permission", "r", *grant.split(), ENDPOINTS=endpoint)
        assert (ran.code, ran.out) == (0, "Role r updated\n")
    assert bool(ran.err) == bool(kept)
    assert kept.replace(".", "through its permission on ") in ran.err


@pytest.mark.parametrize("uses_etcdctl", [False, True])
@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize(("old", "new"), [("readwrite", "read"), ("read", "write")])
def test_a_grant_replaces_the_access_to_its_range(
    etcdctl, endpoint, uses_etcdctl, is_first, old, new
) -> None:
    etcdctl("role", "delete", "r", ENDPOINTS=endpoint)
    with petcd.Client(endpoint) as client:
        client.roles.add("r")
        for keys in [{"prefix": "/a"}, {"key": "/a"}][:: 1 if is_first else -1]:
            client.roles.grant("r", old, **keys)
        if uses_etcdctl:
            ran = etcdctl(
                "role", "grant-permission", "r", new, "/a", "--prefix", ENDPOINTS=endpoint
            )
            assert ran == (0, "Role r updated\n", "")
        else:
            client.roles.grant("r", new, prefix="/a")
        held = sorted((each.prefix or "", each.access) for each in client.roles.permissions("r"))
    assert held == [("", old), ("/a", new)]
