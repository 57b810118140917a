"""Launchers wait for the lines with which etcd announces its ports."""

import asyncio
import json
from contextlib import closing

import pytest

from testkit.polling import wait_until
from testkit.servers import Server

INSECURELY = "serving client traffic insecurely; this is strongly discouraged!"


@pytest.mark.parametrize("kind", ["petcd", pytest.param("etcd", marks=pytest.mark.real_etcd)])
def test_a_member_announces_its_ports(kind: str) -> None:
    with closing(Server(kind, "--log-level=info")) as member:
        asyncio.run(member.start())
        log = member.folder / "log"
        wait_until(lambda: INSECURELY in log.read_text())
        lines = [json.loads(line) for line in log.read_text().splitlines() if line[:1] == "{"]
    fields = {line["msg"]: line for line in lines}
    assert fields[INSECURELY]["address"] == f"127.0.0.1:{member.port}"
    assert fields["serving peer traffic"]["address"].startswith("127.0.0.1:")
    assert fields["now serving peer/client/metrics"]["listen-client-urls"]
    assert "ready to serve client requests" in fields
