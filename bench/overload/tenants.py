"""A tenant that floods past its rate limit, next to a tenant without a limit."""

import asyncio
from statistics import median

from bench.logins import AUTH, AUTHENTICATE, login
from bench.overload.floods import FLOOD_S, keep_calling, put_of
from bench.overload.trial import END, PREFIX, Skipped, Trial, summary
from petcd.wire.auth import (
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleGrantPermissionRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
    Permission,
    PermissionType,
)
from testkit.connection import Connection, literal
from testkit.requests import PUT

FLAGS = ("--user-rate-limits", "greedy=50")
ROUNDS = 5


async def tenant(trial: Trial) -> None:
    """one user floods past a limit of 50 requests per second, and another user sends puts"""
    if not trial.is_petcd:
        raise Skipped("etcd has no limits per user")
    await enable_authentication(trial)
    greedy, other = await connect_as(trial, "greedy"), await connect_as(trial, "other")
    for_s, put = FLOOD_S * trial.scale / 2, put_of(256)
    shares, rejected = [], []
    for _ in range(ROUNDS):
        alone = await keep_calling(other, PUT, put, 20, for_s)
        beside, flooded = await asyncio.gather(
            keep_calling(other, PUT, put, 20, for_s), keep_calling(greedy, PUT, put, 200, for_s)
        )
        shares.append(beside.count("ok") / alone.count("ok"))
        rejected += flooded
    trial.rate_kept = median(shares)
    trial.note = f"the other user kept {trial.rate_kept:.0%} of its rate; {summary(rejected)}"
    greedy.close()
    other.close()


async def enable_authentication(trial: Trial) -> None:
    permission = Permission(permType=PermissionType.READWRITE, key=PREFIX, range_end=END)
    calls = [
        ("RoleAdd", AuthRoleAddRequest(name="load").encode()),
        (
            "RoleGrantPermission",
            AuthRoleGrantPermissionRequest(name="load", perm=permission).encode(),
        ),
    ]
    for name, role in (("root", "root"), ("greedy", "load"), ("other", "load")):
        calls.append(("UserAdd", AuthUserAddRequest(name=name, password=name).encode()))
        calls.append(("UserGrantRole", AuthUserGrantRoleRequest(user=name, role=role).encode()))
    connection = await trial.leader.connect()
    for method, body in [*calls, ("AuthEnable", b"")]:
        await connection.call(AUTH + method, body)
    connection.close()


async def connect_as(trial: Trial, name: str) -> Connection:
    connection = await trial.leader.connect()
    token = AuthenticateResponse.decode(await connection.call(AUTHENTICATE, login(name))).token
    connection.metadata = literal(b"token", token.encode())
    return connection
