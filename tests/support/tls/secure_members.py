"""Members for the `faults` harness that require mutual TLS and authentication.

The harness's own clients authenticate as root with a certificate. `enable_authentication` adds
clients that log in with a password as an ordinary user. The proxies cannot identify the sender of
encrypted peer traffic, so these members are not subject to network faults.
"""

import asyncio
import json
import ssl
import urllib.request
from pathlib import Path
from typing import Any

from faults.cycles import FLAGS, Run
from faults.recording import Session
from faults.workload import ANSWER_TIMEOUT_S, Client, connect_to_any_member, guards, keys
from petcd.wire import auth
from testkit.clusters import call
from testkit.connection import CONNECT_TIMEOUT_S, Connection, literal
from testkit.member import Member
from testkit.servers import Server, command_of
from tests.support.tls.certificates import Authority, trusting

AUTH = "/etcdserverpb.Auth/"
PASSWORD_CLIENTS = {21: keys, 22: guards}  # by their number in the history
HTTPS = b"\x87"  # `:scheme https` in HPACK; with `http`, etcd ignores the client certificate
TIMEOUT_S = 30.0


class TlsConnection(Connection):
    token_header = b""

    def _open(self, block: bytes, call: Any) -> int:
        return super()._open(block[:1] + HTTPS + block[2:] + self.token_header, call)


class SecureMember(Member):
    """A member with mutual TLS on both ports. Set `source` to run petcd from that directory."""

    def __init__(self, kind: str, authority: Authority, name: str, *flags: str) -> None:
        pair = authority.sign(name)
        tls = [
            flag
            for prefix in ("--", "--peer-")
            for flag in (
                f"{prefix}cert-file={pair.cert}",
                f"{prefix}key-file={pair.key}",
                f"{prefix}trusted-ca-file={authority.ca}",
                f"{prefix}client-cert-auth",
            )
        ]
        # Without the last flag, members reject membership changes for 5 s after each start.
        common = ("--log-level=info", "--bcrypt-cost=4", "--strict-reconfig-check=false")
        super().__init__(kind, *FLAGS, *tls, *common, *flags, name=name)
        self.peer_url = f"https://127.0.0.1:{self.peer_port}"
        self.source: Path | None = None
        self.ca, self.root = authority.ca, authority.sign("root")  # members share these files
        self._grpc_context = self._tls_context()
        self._grpc_context.set_alpn_protocols(["h2"])

    def _tls_context(self) -> ssl.SSLContext:
        context = trusting(self.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(self.root.cert, self.root.key)
        return context

    def command(self) -> list[str]:
        words = [word.replace("http://", "https://") for word in super().command()]
        if self.source is None:
            return words
        flags = words[words.index("--name") :]
        variables = [f"PYTHONPATH={self.source}", "PYTHONDONTWRITEBYTECODE="]  # compile only once
        return ["env", *variables, *command_of("petcd"), *flags]

    async def connect(self) -> TlsConnection:
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, connection = await loop.create_connection(
                TlsConnection, "127.0.0.1", self.port, ssl=self._grpc_context
            )
        return connection

    async def versions(self) -> dict[str, str]:
        """Returns the response to `GET /version`."""

        def get() -> dict[str, str]:
            url, context = f"https://127.0.0.1:{self.port}/version", self._tls_context()
            with urllib.request.urlopen(url, timeout=TIMEOUT_S, context=context) as response:
                return json.load(response)

        return await asyncio.to_thread(get)

    def etcdctl_flags(self) -> list[str]:
        """Returns the flags that connect etcdctl to this member as root."""
        files = ["--cacert", self.ca, "--cert", self.root.cert, "--key", self.root.key]
        timeouts = [f"--{name}-timeout={TIMEOUT_S:.0f}s" for name in ("dial", "command")]
        return ["--endpoints", f"https://127.0.0.1:{self.port}", *files, *timeouts]


async def log_in(connection: TlsConnection) -> None:
    """Makes all later calls on the connection run as `app`, who may write only under `key/`."""
    request = auth.AuthenticateRequest(name="app", password="secret")
    response = await connection.call(AUTH + "Authenticate", request.encode())
    token = auth.AuthenticateResponse.decode(response).token
    connection.token_header = literal(b"token", token.encode())


class PasswordClient(Client):
    """A client of the workload that logs in on each new connection."""

    async def ask(self, request: Any) -> Any:
        if self.session is None:
            member, connection = await connect_to_any_member(self.workload, self.rng)
            self.session = Session(self.workload.recorder, self.number, member, connection)
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                await log_in(connection)
        return await super().ask(request)


async def enable_authentication(run: Run, member: Server) -> None:
    """Creates the users through `member`, enables authentication and starts PASSWORD_CLIENTS."""
    permission = auth.Permission(
        permType=auth.PermissionType.READWRITE, key=b"key/", range_end=b"key0"
    )
    for method, request in (
        ("UserAdd", auth.AuthUserAddRequest(name="root", password="secret")),
        ("UserAdd", auth.AuthUserAddRequest(name="app", password="secret")),
        ("RoleAdd", auth.AuthRoleAddRequest(name="keys")),
        ("RoleGrantPermission", auth.AuthRoleGrantPermissionRequest(name="keys", perm=permission)),
        ("UserGrantRole", auth.AuthUserGrantRoleRequest(user="root", role="root")),
        ("UserGrantRole", auth.AuthUserGrantRoleRequest(user="app", role="keys")),
        ("AuthEnable", auth.AuthEnableRequest()),
    ):
        await call(member, AUTH + method, request.encode(), TIMEOUT_S)
    run.load.writers += [
        asyncio.ensure_future(PasswordClient(run.load, number).run(plan))
        for number, plan in PASSWORD_CLIENTS.items()
    ]
