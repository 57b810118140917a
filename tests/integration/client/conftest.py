"""Fixtures: gRPC servers with scripted handlers, and channels that record their log."""

from collections.abc import Callable, Iterator

import pytest

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.credentials import Credentials
from petcd.client.endpoint import Endpoint, parse_endpoint
from tests.support.clients.fake_servers import FakeServer, serving

serve = pytest.fixture(serving, name="serve")


class LoggedChannel(Channel):
    """A channel whose log is a list of (level, message, fields)."""

    def __init__(self, endpoints: list[Endpoint], credentials: Credentials | None = None) -> None:
        self.lines: list[tuple[str, str, dict[str, str | int]]] = []
        super().__init__(
            endpoints=endpoints,
            credentials=credentials,
            log=lambda level, caller, message, fields: self.lines.append((level, message, fields)),
        )

    def errors(self) -> list[str]:
        return [str(fields["error"]) for _, _, fields in self.lines]


@pytest.fixture
def open_channel() -> Iterator[Callable[..., LoggedChannel]]:
    """Provide `open_channel(server, server, ...)`. The channels are closed after the test."""
    channels: list[LoggedChannel] = []

    def make(*ways: FakeServer | Endpoint, credentials: Credentials | None = None):
        endpoints = [way.endpoint if isinstance(way, FakeServer) else way for way in ways]
        channels.append(LoggedChannel(endpoints, credentials))
        return channels[-1]

    yield make
    for channel in channels:
        channel.close()


@pytest.fixture
def dead_endpoint() -> Endpoint:
    """An address with no listener."""
    return parse_endpoint("127.0.0.1:1")
