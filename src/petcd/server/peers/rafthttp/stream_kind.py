"""The two stream types, with their URL paths, log names and codecs."""

from collections.abc import Callable
from dataclasses import dataclass

from petcd.server.peers.rafthttp.streams import (
    AppendReader,
    AppendWriter,
    MessageReader,
    MessageWriter,
)


@dataclass(frozen=True, slots=True)
class StreamKind:
    """A stream type: its URL path, its name in log messages, and its encoder and decoder."""

    path: str
    name: str
    writer: Callable[[], AppendWriter | MessageWriter]
    reader: Callable[[int, int], AppendReader | MessageReader]


APPEND = StreamKind("/raft/stream/msgapp", "stream MsgApp v2", AppendWriter, AppendReader)
MESSAGE = StreamKind("/raft/stream/message", "stream Message", MessageWriter, MessageReader)
