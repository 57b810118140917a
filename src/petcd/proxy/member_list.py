"""MemberList of a gRPC proxy: where clients find proxies, not members.

Clients that keep their endpoints up to date would leave the proxy, and its namespace, otherwise.
"""

from __future__ import annotations

import socket

from petcd.proxy.registry import Registry
from petcd.transport.http2.call import UnaryCall
from petcd.wire.cluster import Member, MemberListResponse

MEMBER_LIST = b"/etcdserverpb.Cluster/MemberList"


class MemberList:
    """`advertised` is the address at which clients reach this proxy."""

    def __init__(self, advertised: str, registry: Registry | None) -> None:
        self._advertised = advertised
        self._registry = registry

    def answer(self, call: UnaryCall, _request: bytes) -> None:
        """List all registered proxies, or else this one; without a header, as in etcd's answer."""
        members = [] if self._registry is None else self._registry.proxies()
        if not members:
            members = [Member(name=socket.gethostname(), clientURLs=[self._advertised])]
        call.reply(MemberListResponse(members=members).encode())
