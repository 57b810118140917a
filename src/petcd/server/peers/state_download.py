"""The protocol of `GET /members/state`, and the side of the member that repairs its database.

    X-Petcd-Nonce   request: lets the donor confirm the caller (`peers.callbacks`)
    X-Petcd-Commit  request: the commit index in the member's WAL
    X-Petcd-Entry   response: "INDEX:SHA-256" of a committed entry up to that index, or "none"
    response body   bbolt file | SHA-256 | the donor's Raft term (8 bytes)

`state_for_repair` is the donor's side.
"""

import asyncio
import hashlib
import os
from typing import BinaryIO, Final, NamedTuple

from petcd.core.raft.types import Entry
from petcd.server.peers.callbacks import CALLBACK_PATH, Nonces
from petcd.server.peers.rafthttp.errors import MemberRemoved
from petcd.server.peers.rafthttp.http_errors import send_error
from petcd.server.peers.rafthttp.identity import CLUSTER_ID, Identity, names_other_cluster
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.client import HttpClient, Unreachable
from petcd.transport.http1.response import ResponseHeaders
from petcd.wire.member_report import REPORT_PATH, MemberReport, PositionReport

STATE_PATH: Final = "/members/state"
COMMIT: Final = b"x-petcd-commit"
ENTRY: Final = b"x-petcd-entry"
TERM_BYTES: Final = 8
REMOVED_STATUS: Final = 410
# The download fails if no data arrives for this long.
STALL_S: Final = 60.0
# The donor writes the whole snapshot to its own disk between sending the response headers and
# sending the first body byte. The timeout for that wait is therefore longer: `STALL_S` multiplied
# by this factor, as long as the donor responds to other requests.
PREPARING_STALLS: Final = 30


class Copy(NamedTuple):
    """A downloaded database.

    Attributes:
        path: The snapshot file, which ends with its SHA-256.
        term: The donor's Raft term after it had written the file.
        entry: The `fingerprint` of one of the donor's committed entries, or b"".
    """

    path: str
    donor_id: int
    term: int = 0
    entry: bytes = b""


def fingerprint(entry: Entry) -> bytes:
    """Return the value of the header X-Petcd-Entry for `entry`."""
    return b"%d:%b" % (entry.index, hashlib.sha256(entry.data).hexdigest().encode())


class StateDownloads:
    """Downloads databases, one at a time, and serves the peer port of the repairing member."""

    def __init__(
        self, client: HttpClient, identity: Identity, *, last: tuple[int, int], commit: int
    ) -> None:
        """`last` is (index, term) of the WAL's last entry, and `commit` the WAL's commit index."""
        self._client = client
        self._identity = identity
        position = PositionReport(term=last[1], index=last[0], is_repairing=True)
        self._report = MemberReport(position=position).encode()
        self._commit = commit
        self._nonces = Nonces(identity.cluster_id)

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Serve a request to the peer port: a donor's callback, or `petcd recover`'s query."""
        route = request.method, request.target
        if route == ("POST", REPORT_PATH):
            # Without a member ID, peers ignore the report.
            respond.send(200, [(b"content-type", b"application/protobuf")], self._report)
        elif route == ("POST", CALLBACK_PATH):
            self._nonces.handle(request, respond)
        else:
            # Without the cluster ID, peers treat the response like a refused connection.
            send_error(respond, 503, "this member is waiting to repair its corrupt database")

    async def download(self, donor_id: int, url: str, path: str) -> Copy:
        """Download a donor's database to `path`. Raises MemberRemoved, ExchangeFailed, OSError."""
        with self._nonces.issue(donor_id) as nonce, open(path, "w+b") as file:
            headers = [*self._identity.headers(), nonce, (COMMIT, b"%d" % self._commit)]
            entry = (await self._receive(url, headers, file)).header(ENTRY)
            if entry is None:
                raise Unreachable(f"the petcd at {url} is too old to send its database")
            end = file.seek(-TERM_BYTES, os.SEEK_END)
            term = int.from_bytes(file.read(), "big")
            file.truncate(end)
            return Copy(path, donor_id, term, entry)

    async def _receive(self, url: str, headers: list[Header], file: BinaryIO) -> ResponseHeaders:
        sink = _FileSink(file, self._identity.cluster_id)
        stream = self._client.open(url, STATE_PATH, headers, sink)
        try:
            taken_bytes, stalls = -1, 0
            while not sink.done.done():
                stalls = stalls + 1 if taken_bytes == sink.taken_bytes else 0
                is_preparing = sink.response is not None and not sink.taken_bytes
                if stalls > (PREPARING_STALLS if is_preparing else 0):
                    raise Unreachable(f"timed out waiting for data from {url}")
                if stalls:  # Raises an error if the donor is frozen, so that another one is tried.
                    await self._client.fetch(url, "GET", "/raft/probing", timeout_s=STALL_S)
                taken_bytes = sink.taken_bytes
                await asyncio.wait([sink.done], timeout=STALL_S)
            return sink.done.result()
        finally:
            stream.close()
            sink.done.cancel()


class _FileSink:
    """A response sink that writes the body to a file."""

    def __init__(self, file: BinaryIO, cluster_id: int) -> None:
        self.done: asyncio.Future[ResponseHeaders] = asyncio.get_running_loop().create_future()
        self.response: ResponseHeaders | None = None
        self.taken_bytes = 0
        self._file = file
        self._cluster_id = cluster_id
        self._error_body: bytearray | None = None

    def head(self, head: ResponseHeaders) -> None:
        self.response = head
        if head.status == 404:
            self.failed(Unreachable("etcd members cannot send a database for repair"))
        elif head.header(CLUSTER_ID) is None or names_other_cluster(head, self._cluster_id):
            self.failed(Unreachable("the peer belongs to another cluster"))
        elif head.status == REMOVED_STATUS:
            self.failed(MemberRemoved())
        elif head.status != 200:
            self._error_body = bytearray()

    def body(self, data: bytes) -> None:
        self.taken_bytes += len(data)
        if self._error_body is not None:
            self._error_body += data[:1000]
        elif not self.done.done():
            try:
                self._file.write(data)
            except OSError as error:
                self.failed(error)

    def end(self) -> None:
        if self._error_body is not None:
            text = self._error_body.decode("latin-1").strip()
            self.failed(Unreachable(text))
        elif not self.done.done():
            assert self.response is not None
            self.done.set_result(self.response)

    def failed(self, error: Exception) -> None:
        if not self.done.done():
            self.done.set_exception(error)
