"""The drop-in exports the names of python-etcd3 0.12. tests/conformance checks its behavior."""

import inspect
import re
from pathlib import Path

import pytest

import petcd.compat.etcd3 as etcd3
from testkit.ports import free_port

NAMES = (Path(__file__).parent / "python_etcd3_names.txt").read_text().splitlines()


@pytest.mark.parametrize("line", NAMES)
def test_each_name_is_there_with_its_parameters(line):
    owner, name, parameters = re.fullmatch(r"(\w+)\.(\w+)(?:\((.*)\))?", line).groups()
    there = getattr(getattr(etcd3, owner), name)
    if parameters is None:
        return
    ours = inspect.signature(there).parameters
    if not any(each.kind is each.VAR_KEYWORD for each in ours.values()):
        assert set(parameters.split()) <= set(ours)


def test_a_login_fails_immediately_on_a_closed_port():
    options = {"user": "ann", "password": "secret", "timeout": 1}
    failed = etcd3.exceptions.ConnectionFailedError
    with etcd3.client("127.0.0.1", free_port(), **options) as client, pytest.raises(failed):
        client.get("a")


def test_a_call_fails_immediately_on_a_closed_port():
    with etcd3.client("127.0.0.1", free_port()) as client:
        for call in (lambda: client.get("a"), lambda: client.put("a", "b")):
            with pytest.raises(etcd3.exceptions.ConnectionFailedError, match="connection failed"):
                call()


@pytest.mark.parametrize(
    "options",
    [{"user": "root"}, {"password": "x"}, {"cert_key": "k"}, {"cert_cert": "c", "cert_key": "k"}],
)
def test_inconsistent_options_are_rejected(options):
    with pytest.raises(ValueError, match="given together"):
        etcd3.client(**options)


def test_a_comparison_without_an_operator_is_rejected():
    with pytest.raises(ValueError, match="op must be"):
        etcd3.Transactions().value("a").build_message()
