"""A member that exits because of its data tells its peers why, since nobody can ask it afterwards.

A notice only selects the finding and the advice for a member that does not respond. No member acts
on it. etcd and older petcd members respond with 404.
"""

import asyncio
import shutil
import threading
from collections.abc import Collection
from contextlib import suppress
from functools import partial

from petcd.api.doctor.data_faults import Fault, fault_in
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.observability.member_state import Connectivity, MemberState
from petcd.server.start.force_check import initial_peer_urls
from petcd.server.start.repair import peer_urls_on_join_hosts
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.client import HttpClient
from petcd.transport.tls.contexts import ClientTls

EXIT_PATH = "/petcd/exit"
SEND_S = 2.0
SEND_WHILE_SERVING_S = 0.3  # Clients and peers fail over only when the connections close.
FULL_BYTES = 1 << 20
CHECK_S = 1.0
VALID_S = 900.0  # Each restart by a supervisor renews the notice, for as long as it is true.
_BODY_BYTES_MAX = 4096


def announce_exit(
    config: ServerConfig, state: MemberState, tls: ClientTls, error: BaseException
) -> None:
    """Send a notice if `error` is a fault of the data.

    etcd exits immediately after a failed write, so that it acknowledges nothing that its disk may
    lack. This function keeps that guarantee: it blocks the event loop, for at most `SEND_S`. Other
    threads only finish the work that they already have, and cannot respond to anyone.
    """
    if not (fault := fault_in(str(error))):
        return
    member, own = state.member, config.initial_advertise_peer_urls
    with suppress(ConfigError, RuntimeError):  # The process may be unable to start a thread.
        urls = (
            {u for peer in member.membership.members() for u in peer.peer_urls} if member else set()
        )
        urls = (urls or initial_peer_urls(config) | peer_urls_on_join_hosts(config)) - set(own)
        send = partial(_send, config, urls, tls, fault)
        thread = threading.Thread(target=lambda: asyncio.run(send()), daemon=True)
        thread.start()
        thread.join(SEND_S if state.why_not_ready() else SEND_WHILE_SERVING_S)


async def _send(config: ServerConfig, urls: Collection[str], tls: ClientTls, fault: str) -> None:
    with suppress(OSError):  # LMDB reports a partial write to a full disk as an I/O error.
        if fault == Fault.DISK_FAILED and shutil.disk_usage(config.data_dir).free < FULL_BYTES:
            fault = Fault.DISK_FULL
    body = "\n".join((fault, *config.initial_advertise_peer_urls)).encode(errors="replace")
    client = HttpClient(SEND_S, tls)
    posts = (client.fetch(url, "POST", EXIT_PATH, body=body, timeout_s=SEND_S) for url in urls)
    await asyncio.gather(*posts, return_exceptions=True)
    await client.close()


class ExitNotices:
    """The last notice of each peer, until it expires or the peer has connected again."""

    def __init__(self, engine: Engine, network: Connectivity) -> None:
        self._membership, self._network = engine.member.membership, network
        self._loop = engine.context.environment.loop
        # By member ID: the fault, the start of the connection that has ended, and the expiry.
        self._notices: dict[int, tuple[str, float | None, float]] = {}

    def fault_of(self, member_id: int) -> str:
        """Return the `Fault` with which a peer has exited, or ""."""
        return self._notices.get(member_id, ("",))[0]

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Record a notice: a line with the fault, and a line for each of the sender's peer URLs."""
        fault, *urls = request.body[:_BODY_BYTES_MAX].decode(errors="replace").split("\n")
        for peer in self._membership.members() if fault in list(Fault) else ():
            if not set(urls).isdisjoint(peer.peer_urls):
                if peer.id not in self._notices:
                    self._loop.call_later(CHECK_S, self._expire, peer.id)
                since_s = self._network.active_since_s(peer.id)
                self._notices[peer.id] = fault, since_s, self._loop.time() + VALID_S
        respond.send(204, [], b"")

    def _expire(self, member_id: int) -> None:
        _, since_s, until_s = self._notices[member_id]
        is_back = self._network.active_since_s(member_id) not in (None, since_s)
        if is_back or self._loop.time() > until_s:
            del self._notices[member_id]
        else:
            self._loop.call_later(CHECK_S, self._expire, member_id)
