"""`etcdctl role grant-permission` warns if the role keeps wider access."""

from collections.abc import Iterator

import pytest

import petcd
from petcd.client import methods
from petcd.wire.auth import AuthRoleGrantPermissionResponse


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with petcd.Server() as server, server.client() as client:
        yield client.endpoints[0]


@pytest.mark.parametrize(
    ("grants", "kept"),
    [
        (["read /a", "readwrite /a --prefix", "read /a --prefix"], "write access .[/a, /b)"),
        (["read /a", "write /a --prefix", "read /a --prefix"], "write access .[/a, /b)"),
        (["read /a --prefix", "readwrite /a", "write /a"], "read access ./a;"),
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


def test_a_grant_succeeds_silently_if_the_role_cannot_be_read(etcdctl, serve) -> None:
    granted = AuthRoleGrantPermissionResponse().encode()
    server = serve().unary(methods.ROLE_GRANT_PERMISSION, lambda call, _: call.reply(granted))
    endpoint = server.start().endpoint.text
    ran = etcdctl("role", "grant-permission", "r", "read", "a", ENDPOINTS=endpoint)
    assert ran == (0, "Role r updated\n", "")
