"""The gRPC proxy's MemberList, which lists proxies instead of members.

If it listed the members, clients that refresh their endpoints from MemberList would bypass the
proxy and its namespace.
"""

import socket

from petcd.proxy.grpc.registry import Registry
from petcd.transport.http2.call import UnaryCall
from petcd.wire.cluster import Member, MemberListResponse

MEMBER_LIST = b"/etcdserverpb.Cluster/MemberList"


class MemberList:
    """Handles MemberList. `advertised` is the address at which clients reach this proxy."""

    def __init__(self, advertised: str, registry: Registry | None) -> None:
        self._advertised = advertised
        self._registry = registry

    def response(self, call: UnaryCall, _request: bytes) -> None:
        """List the registered proxies, or only this proxy if none is registered.

        As in etcd, the response has no header.
        """
        members = [] if self._registry is None else self._registry.proxies()
        if not members:
            members = [Member(name=socket.gethostname(), clientURLs=[self._advertised])]
        call.reply(MemberListResponse(members=members).encode())
