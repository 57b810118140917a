"""A simulated client connection keeps the order of its messages."""

from random import Random
from unittest.mock import Mock

from sim.calls import Connection
from sim.loop import Process, Schedule


def test_a_message_that_arrives_as_a_stall_ends_does_not_overtake_earlier_ones() -> None:
    schedule, call = Schedule(), Mock()
    client, server = Process(schedule, 0), Process(schedule, 1)
    connection = Connection(1, 1, client, server, Mock(), Mock(), Random(1))
    connection.send(call, b"first")
    connection.delay(1.0)
    connection.send(call, b"second")
    server.stall(1.0)
    schedule.run(2.0)
    assert [each.args[0] for each in call.take.call_args_list] == [b"first", b"second"]
