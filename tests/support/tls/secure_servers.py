"""A server of either kind with a plain URL and one with TLS that demands certificates."""

from pathlib import Path

from testkit.ports import free_ports
from testkit.servers import Server
from tests.support.comparison.etcd_versions import accepted_flags
from tests.support.tls.certificates import Authority


class SecureServer:
    """The caller starts and closes `server`. `secure` is the host and port with TLS."""

    def __init__(self, kind: str, folder: Path) -> None:
        self.authority = Authority(folder)
        self.client = self.authority.sign("client")
        pair = self.authority.sign("server")
        (port,) = free_ports(1)
        self.secure = f"127.0.0.1:{port}"
        self.server = server = Server(kind)
        plain = f"http://127.0.0.1:{server.port}"
        server.flags = accepted_flags(
            kind,
            *("--listen-client-urls", f"{plain},https://{self.secure}", "--client-cert-auth"),
            *("--advertise-client-urls", f"https://{self.secure}", "--log-level", "warn"),
            *("--cert-file", pair.cert, "--key-file", pair.key, "--enable-v2"),
            *("--trusted-ca-file", self.authority.ca),
        )
