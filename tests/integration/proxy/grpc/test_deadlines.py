"""A proxy returns no status that makes etcd's Go client resend a write that is still pending."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest

from petcd.proxy.grpc.deadlines import client_status
from petcd.transport.grpc_status import CANCELLED, DEADLINE_EXCEEDED, UNAVAILABLE
from petcd.transport.http2.frame_format import CANCEL
from petcd.transport.router import UNARY, Method
from petcd.wire.kv import PutRequest

PUT = b"/etcdserverpb.KV/Put"
TXN = b"/etcdserverpb.KV/Txn"
REVOKE = b"/etcdserverpb.Lease/LeaseRevoke"
BODY = PutRequest(key=b"k", value=b"v").encode()
MODES = ["grpc-proxy", "leasing", "forwarded by grpc-proxy", "v2 proxy"]


@asynccontextmanager
async def writing(world, tmp_path, mode, handle):
    """Yield a function that sends a write through a proxy to two members that run `handle`."""
    path = REVOKE if mode == "forwarded by grpc-proxy" else PUT
    async with world.serving("a", "b") as members:
        for member in members:
            for method in (PUT, TXN, REVOKE):
                member.router.add(Method(method, UNARY, lambda call, _: handle(call)))
        if mode == "v2 proxy":
            proxying = world.proxying(tmp_path, [members[0].url])
        else:
            prefix = "leasing/" if mode == "leasing" else ""
            proxying = world.grpc_proxying(members, leasing_prefix=prefix)
        async with proxying as proxy, world.grpc_client(proxy) as engine:

            async def write(timeout_s):
                """Return the status and the seconds until it arrived."""
                ended, began = asyncio.get_running_loop().create_future(), time.monotonic()
                call = engine.unary(path, BODY, timeout_s=timeout_s)
                call.on_end = lambda: ended.set_result((call.status, time.monotonic() - began))
                return await ended

            yield write


ABORTS = {
    "deadline exceeded": lambda call: call.fail(DEADLINE_EXCEEDED, "context deadline exceeded"),
    "cancelled": lambda call: call.fail(CANCELLED, "context canceled"),
    "stream reset": lambda call: call.engine.reset(call, CANCEL),
}


@pytest.mark.parametrize("mode", MODES)
def test_a_write_that_a_member_aborts_early_is_unavailable_and_not_resent(world, tmp_path, mode):
    async def main():
        received = []

        def handle(call):
            received.append(call)
            abort(call)

        async with writing(world, tmp_path, mode, handle) as write:
            for name, abort in ABORTS.items():  # noqa: B007
                for timeout_s in (None, 30.0):
                    received.clear()
                    status, _ = await write(timeout_s)
                    assert (status, len(received)) == (UNAVAILABLE, 1), (name, timeout_s)

    world.run(main())


@pytest.mark.parametrize("mode", MODES)
def test_a_member_whose_timer_fires_early_does_not_end_the_call_early(world, tmp_path, mode):
    def handle(call):
        early = call.deadline - 0.005
        asyncio.get_running_loop().call_at(early, ABORTS["deadline exceeded"], call)

    async def main():
        async with writing(world, tmp_path, mode, handle) as write:
            for _ in range(10):
                status, took_s = await write(0.03)
                assert status == DEADLINE_EXCEEDED
                assert took_s >= 0.03

    world.run(main())


@pytest.mark.parametrize("code", [CANCELLED, DEADLINE_EXCEEDED])
def test_the_deadline_counts_as_passed_only_beyond_the_clocks_resolution(code):
    assert client_status(code, "", deadline=5.0, now=5.001)[0] == UNAVAILABLE
    assert client_status(code, "", deadline=5.0, now=5.003)[0] == DEADLINE_EXCEEDED
