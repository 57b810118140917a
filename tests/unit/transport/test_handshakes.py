"""Many handshakes at once, on a loop and a clock in the hand of the test."""

from collections.abc import Callable

from petcd.transport.tls.handshakes import HANDSHAKES_MAX, TIMEOUT_S, Handshakes

STEP_S = 0.003


class World:
    """A loop whose turns the test runs; `now` is its time and the clock's."""

    def __init__(self) -> None:
        self.now = 0.0
        self.soon: list[Callable[[], None]] = []
        self.handshakes = Handshakes(self, lambda: self.now)  # type: ignore[arg-type]

    def time(self) -> float:
        return self.now

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.soon.append(callback)

    def turn(self, others_s: float = 0.0) -> float:
        """What the handshakes take of a turn in which others take so long."""
        self.now += others_s
        due, self.soon = self.soon, []
        began = self.now
        for callback in due:
            callback()
        return self.now - began


class Client:
    """Its steps take `STEP_S`."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.steps = 0
        self.ended = ""
        world.handshakes.begin(self)

    def step(self) -> None:
        self.steps += 1
        self.world.now += STEP_S

    def time_out(self, why: str) -> None:
        self.ended = why
        self.world.handshakes.end(self)

    def abort(self) -> None:
        self.time_out("aborted")


def test_a_crowd_takes_a_little_of_each_turn_and_nobody_waits_for_ever() -> None:
    world = World()
    crowd = [Client(world) for _ in range(100)]
    for client in crowd + crowd:  # twice before its turn is one step
        world.handshakes.queue(client)
    taken = [world.turn(), world.turn(0.012), world.turn(1.0)]
    assert [round(each / STEP_S) for each in taken] == [1, 2, 7]
    while world.soon:
        assert world.turn() < 2 * STEP_S
    assert [client.steps for client in crowd] == [1] * 100


def test_clients_that_have_gone_take_nothing() -> None:
    world = World()
    gone, there = Client(world), Client(world)
    for client in (gone, there):
        world.handshakes.queue(client)
    world.handshakes.end(gone)
    world.turn()
    assert (gone.steps, there.steps, len(world.handshakes)) == (0, 1, 1)


def test_the_slow_and_the_oldest_of_too_many_go() -> None:
    world = World()
    first = Client(world)
    world.now = 1.0
    others = [Client(world) for _ in range(HANDSHAKES_MAX)]
    assert "too long" in first.ended and len(world.handshakes) == HANDSHAKES_MAX
    world.handshakes.end_slow(1.0 + TIMEOUT_S)
    assert not any(client.ended for client in others)
    world.handshakes.end_slow(1.1 + TIMEOUT_S)
    assert all("too long" in client.ended for client in others) and not len(world.handshakes)
