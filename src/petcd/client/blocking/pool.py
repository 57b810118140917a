"""The connection pool of a blocking channel: each request has exclusive use of a connection.

Requests from different threads therefore do not wait for each other. The pool grows to the peak
number of concurrent requests. After a fork, both processes have the same sockets, but only the
parent uses them.
"""

import _thread
import os
from collections import deque
from collections.abc import Callable

from petcd.client.blocking.connection import Connection
from petcd.client.blocking.io import Io

Dial = Callable[[float | None, Callable[[], bool]], Connection]
"""Opens a connection before a deadline (None for no deadline). The second argument is a function
that returns False once the connection is no longer wanted."""
WANTED_CHECK_S = 0.1
"""How often a request that waits for a connection checks whether the connection is still wanted."""


class Pool:
    """Holds the connections of one channel.

    `generation` is a counter that increases on each failover to another member. A connection that
    was opened before the latest increase gets no new requests.

    The pool is thread-safe without a lock, because single set and deque operations are atomic.
    """

    def __init__(self, io: Io) -> None:
        self.generation = 0
        self._free: deque[Connection] = deque()
        self._open: set[Connection] = set()
        self._process = os.getpid()

    def take(self) -> Connection | None:
        """Take an idle connection, which may be broken. Return None if there is none."""
        if self._process != os.getpid():
            self._forget()
        while True:
            try:
                connection = self._free.pop()
            except IndexError:
                return None
            if connection.generation == self.generation:
                connection.thread = _thread.get_ident()
                return connection
            self.drop(connection)

    def _forget(self) -> None:
        """In a forked child, close the inherited sockets without sending anything on them."""
        inherited = self._open
        self._process, self._free, self._open = os.getpid(), deque(), set()
        for connection in inherited:
            connection.sock.close()

    def give(self, connection: Connection) -> None:
        """Return a connection to the pool after a request."""
        if self._process != os.getpid():
            self._forget()
        if connection not in self._open:  # Already dropped, or inherited through a fork.
            connection.sock.close()
        elif connection.generation == self.generation and not connection.closed:
            self._free.append(connection)
        else:
            self.drop(connection)

    def interrupted(self, connection: Connection) -> None:
        """Drop the connection of an interrupted request, because its protocol state is unknown."""
        connection.sock.close()
        self._open.discard(connection)

    def drop(self, connection: Connection) -> None:
        """Close a connection and remove it from the pool."""
        if self._process != os.getpid():
            self._forget()
        if connection in self._open:
            connection.close()
        connection.sock.close()
        self._open.discard(connection)

    def dial(
        self, make: Dial, until: float | None, wanted: Callable[[], bool]
    ) -> Connection | None:
        """Open a new connection with `make`, whose exceptions propagate."""
        connection = make(until, wanted)
        connection.thread = _thread.get_ident()
        connection.on_free = self.give
        self._open.add(connection)
        return connection

    def close(self) -> None:
        """Close all connections.

        If another thread is using a connection, its socket is only shut down, which makes that
        thread's request fail. That thread then closes the connection. If a signal has interrupted
        `take`, no thread has the connection, and the garbage collector closes the socket.
        """
        self.generation += 1
        self.take()  # Drops the idle connections, because they belong to an earlier generation.
        for connection in self._open.copy():
            if connection.thread == _thread.get_ident():
                self.drop(connection)
            else:
                connection.abort()
                self._open.discard(connection)
