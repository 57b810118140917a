"""Renewals of leases through a gRPC proxy, between sockets on loopback."""

from petcd.proxy.grpc.renewal_calls import KEEP_ALIVE
from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.router import BIDI, Method
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse


class Lessor:
    """A member that responds on the test's command."""

    def __init__(self, member):
        self.asked = []
        self.call = None
        member.router.add(Method(KEEP_ALIVE, BIDI, self.keep_alive))

    def keep_alive(self, call):
        self.call = call
        call.on_message = self.renew

    def renew(self, message):
        self.asked.append(LeaseKeepAliveRequest.decode(message).ID)

    def response(self, lease_id, ttl=9):
        self.call.send(LeaseKeepAliveResponse(ID=lease_id, TTL=ttl).encode())


def renew(engine, *lease_ids, metadata=()):
    call = engine.open(KEEP_ALIVE, metadata)
    for lease_id in lease_ids:
        call.send(LeaseKeepAliveRequest(ID=lease_id).encode())
    return call


def ids_of(call):
    return [LeaseKeepAliveResponse.decode(message).ID for message in call.messages]


def test_requests_during_a_renewal_share_the_next_renewal(world):
    async def main():
        async with world.serving("a") as members:
            lessor = Lessor(members[0])
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                first = renew(engine, 7)
                await world.until(lambda: lessor.asked == [7])
                others = [renew(engine, 7, 8), renew(engine, 7)]
                others[1].half_close()
                await world.until(lambda: lessor.asked == [7, 8])
                lessor.response(7)
                await world.until(lambda: ids_of(first) == [7] and lessor.asked == [7, 8, 7])
                assert ids_of(others[0]) == ids_of(others[1]) == []
                lessor.response(7)
                lessor.response(8)
                await world.until(lambda: others[1].status == 0 and ids_of(others[0]) == [7, 8])
                assert ids_of(first) == [7]

    world.run(main())


def test_a_renewal_goes_to_the_next_member_when_the_first_dies(world):
    async def main():
        async with world.serving("a", "b") as members:
            lessors = [Lessor(member) for member in members]
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                call = renew(engine, 7)
                await world.until(lambda: any(lessor.asked for lessor in lessors))
                first, second = sorted(lessors, key=lambda lessor: not lessor.asked)
                member = members[lessors.index(first)]
                await member.stop()
                await world.until(lambda: second.asked == [7])
                second.response(7)
                await world.until(lambda: ids_of(call) == [7])
                await members[lessors.index(second)].stop()
                call.send(LeaseKeepAliveRequest(ID=7).encode())
                await world.until(lambda: call.status is not None)
                assert call.status == UNAVAILABLE
                for each in members:
                    each.listener = None

    world.run(main())


def test_clients_with_tokens_have_streams_of_their_own(world):
    async def main():
        async with world.serving("a") as members:
            lessor = Lessor(members[0])
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                calls = [renew(engine, 7, metadata=((b"token", b"t"),)) for _ in range(2)]
                await world.until(lambda: lessor.asked == [7, 7])
                assert lessor.call.head.first(b"token") == b"t"
                assert [call.status for call in calls] == [None, None]

    world.run(main())
