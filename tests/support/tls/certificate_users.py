"""One member with the certificates of `petcd init`, authentication and an audit log.

The user root has the password `secret`. The user app has only a certificate, and access to /app/.
The certificate `stranger` names no user.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import petcd
from petcd.cli import etcdctl, petcd_runner
from tests.support.members.steady_clients import spaced_ports
from tests.support.tools.commands import run


class SecuredMember(NamedTuple):
    url: str
    directory: Path

    def variables(self, client: str = "root") -> dict[str, str]:
        """Return the variables of an etcdctl.env with the certificate of `client`."""
        pair, ca = f"{self.directory}/clients/{client}.pem", f"{self.directory}/ca.pem"
        values = {"ENDPOINTS": self.url, "CACERT": ca, "CERT": pair, "KEY": pair}
        return {f"ETCDCTL_{name}": value for name, value in values.items()}


@contextmanager
def secured_member(parent: Path) -> Iterator[SecuredMember]:
    [port] = spaced_ports(1)
    member = SecuredMember(f"https://127.0.0.1:{port}", parent / "tls")
    words = f"--member=m1=127.0.0.1:{port}", "--client=root,app,stranger"
    assert run(petcd_runner, "init", member.directory, *words).code == 0
    config = member.directory / "members/m1/etcd.yaml"
    config.write_text(f"{config.read_text()}audit-log: {parent}/audit.log\nbcrypt-cost: 4\n")
    with petcd.Server(config_file=str(config), process=False):
        for line in (
            *("user add root:secret", "user grant-role root root", "user add app --no-password"),
            *("role add app", "role grant-permission app readwrite /app/ --prefix"),
            *("user grant-role app app", "auth enable", "put /app/color blue", "put /private x"),
        ):
            ran = run(etcdctl, *line.split(), "--command-timeout=60s", env=member.variables())
            assert ran.code == 0, ran
        yield member
