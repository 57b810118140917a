"""Short commands end at `--command-timeout`, and `lease keep-alive` fails without its lease."""

import pytest

import petcd
from petcd.cli import etcdctl as program
from petcd.client import methods
from tests.support.tools.commands import run


@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("lease list", methods.LEASE_LEASES),
        ("lease timetolive 1", methods.LEASE_TIME_TO_LIVE),
        ("lease keep-alive --once 1", methods.LEASE_KEEP_ALIVE),
        ("user list", methods.USER_LIST),
        ("user delete u", methods.USER_DELETE),
        ("role add r", methods.ROLE_ADD),
        ("txn", methods.TXN),
    ],
)
def test_a_short_command_ends_at_its_timeout(serve, command: str, path: bytes) -> None:
    held = []
    server = serve().unary(path, lambda call, body: held.append(call)).start()
    flags = [f"--endpoints={server.endpoint}", "--command-timeout=300ms"]
    ended = run(program, *flags, *command.split(), stdin=b"\n\n\n")
    assert ended.code and "deadline exceeded" in ended.err


def test_keep_alive_fails_when_the_lease_is_gone(petcd_server: petcd.Server) -> None:
    ended = run(program, f"--endpoints={petcd_server.endpoint}", "lease", "keep-alive", "1234")
    assert (ended.code, ended.out) == (1, "lease 0000000000001234 expired or revoked.\n")
