"""The Doctor method of `petcd console`.

The method examines the cluster through the client URLs, with the token of the page's user.
"""

import time
from collections.abc import Sequence
from contextlib import aclosing
from typing import Any, Final

from petcd.api.console.doctor import MEMBER_TIMEOUT_S, Examinations
from petcd.api.doctor.client_source import ClientSource, Timeouts
from petcd.api.doctor.examination import examine
from petcd.api.doctor.findings import Options
from petcd.client.endpoint import Endpoint
from petcd.client.tls import ClientTls
from petcd.proxy.grpc.forwarding import metadata_of
from petcd.wire.doctor import DoctorResponse

AUTH_CACHE_S: Final = 10.0
"""etcd appends a Raft entry for each AuthStatus request, so the response is cached."""


def remote_doctor(endpoints: Sequence[Endpoint], tls: ClientTls | None) -> Examinations:
    """Return the handler of the Doctor method in `petcd console`."""
    page_tls = None if tls is None else tls.with_protocol("http/1.1")
    auth: bool | None = None
    auth_until_s = 0.0

    class Source(ClientSource):
        async def has_auth(self) -> bool | None:
            nonlocal auth, auth_until_s
            if auth is None or time.monotonic() > auth_until_s:
                auth, auth_until_s = await super().has_auth(), time.monotonic() + AUTH_CACHE_S
            return auth

    async def examine_for(call: Any, options: Options) -> DoctorResponse:
        source = Source(
            endpoints=endpoints,
            tls=tls,
            page_tls=page_tls,
            timeouts=Timeouts(MEMBER_TIMEOUT_S, MEMBER_TIMEOUT_S),
            metadata=tuple(metadata_of(call.head.fields)),
        )
        async with aclosing(source):
            return await examine(source, options)

    return Examinations(examine_for)
