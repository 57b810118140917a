"""`etcdctl downgrade` against a petcd member."""

import io
from collections.abc import Callable
from typing import Any

import pytest

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("validate 3.4", "etcdserver: invalid downgrade target version"),
        ("enable 3.5.0", "etcdserver: invalid downgrade target version"),
        ("enable three", "etcdserver: wrong downgrade target version format"),
        ("cancel", "etcdserver: no inflight downgrade job"),
        ("enable", "TARGET_VERSION not provided"),
        ("validate 3.4 3.5", "too many arguments"),
    ],
)
def test_no_downgrade_target_is_accepted_by_default(
    start: Callable[..., Any], command: str, text: str
) -> None:
    host, port = start().address
    errors = io.BytesIO()
    words = ["--endpoints", f"{host}:{port}", "downgrade", *command.split()]
    assert etcdctl.run(words, {}, Console(io.BytesIO(), io.BytesIO(), errors)) != 0
    assert errors.getvalue().decode().splitlines()[-1] == f"Error: {text}"


def downgrade(server: Any, command: str) -> str:
    """Run `etcdctl downgrade` and return the last line of its output."""
    host, port = server.address
    output = io.BytesIO()
    words = ["--endpoints", f"{host}:{port}", "downgrade", *command.split()]
    etcdctl.run(words, {}, Console(io.BytesIO(), output, output))
    return output.getvalue().decode().splitlines()[-1]


def test_a_cluster_of_version_3_7_accepts_only_3_6(start: Callable[..., Any]) -> None:
    server = start(etcd_version="3.7")
    assert downgrade(server, "enable 3.5").endswith("invalid downgrade target version")
    assert downgrade(server, "validate 3.6") == "Downgrade validate success, cluster version 3.7"
    assert downgrade(server, "enable 3.6.2").startswith("Downgrade enable success")
    assert downgrade(server, "validate 3.6").startswith("Error: etcdserver: ")
    assert downgrade(server, "cancel").startswith("Downgrade cancel success")
