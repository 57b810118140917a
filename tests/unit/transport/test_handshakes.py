"""Many concurrent handshakes, on a loop and a clock that the test controls."""

from petcd.transport.tls.handshake_errors import TOO_SLOW
from petcd.transport.tls.handshakes import HANDSHAKES_MAX, TIMEOUT_S, WAITING_MAX, Handshakes


class World:
    """A loop whose time is `now`."""

    def __init__(self) -> None:
        self.now = 0.0
        self.handshakes = Handshakes(self)  # type: ignore[arg-type]

    def time(self) -> float:
        return self.now


class Client:
    def __init__(self, world: World) -> None:
        self.world = world
        self.ended: object = ""
        world.handshakes.begin(self)

    def time_out(self, why: object) -> None:
        self.ended = why
        self.world.handshakes.end(self)

    def begin_step(self):
        return lambda: True

    def end_step(self, outcome) -> None:
        self.time_out("complete")

    def abort(self) -> None:
        self.time_out("aborted")


def test_slow_handshakes_time_out_and_the_oldest_is_evicted_at_the_limit() -> None:
    world = World()
    first = Client(world)
    world.now = 1.0
    others = [Client(world) for _ in range(HANDSHAKES_MAX)]
    assert first.ended == TOO_SLOW and len(world.handshakes) == HANDSHAKES_MAX
    world.handshakes.end_slow(1.0 + TIMEOUT_S)
    assert not any(client.ended for client in others)
    world.handshakes.end_slow(1.1 + TIMEOUT_S)
    assert all(client.ended == TOO_SLOW for client in others) and not len(world.handshakes)


def test_a_burst_that_outruns_the_thread_slows_the_accepts_and_evicts_nobody() -> None:
    world, clients = World(), []
    for _ in range(3 * HANDSHAKES_MAX):
        clients.append(Client(world))
        world.handshakes.request_step(clients[-1])
    assert {client.ended for client in clients} == {"", "complete"}
    assert WAITING_MAX <= len(world.handshakes) < HANDSHAKES_MAX
