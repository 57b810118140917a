"""`etcdctl make-mirror` resumes exactly, or says that it cannot."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import petcd
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientClosed
from petcd.tools import ToolError
from petcd.tools import mirror as mirroring
from testkit.polling import wait_until

COPY = ("--prefix=/app/", "--dest-prefix=/copy/")


@pytest.fixture
def stale(petcd_client):
    """A source and its copy, of which the source has since deleted the odd keys."""
    for number in range(1, 10):
        petcd_client[f"/copy/{number}"] = "old"
        if number % 2 == 0:
            petcd_client[f"/app/{number}"] = "new"
    petcd_client["/other"] = "1"
    return petcd_client


def contents(client: petcd.Client[str]) -> dict[str, str]:
    return {pair.key: pair.value for pair in client.range(prefix="")}


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (COPY, 'keys that the source lacks, such as "/copy/1"'),
        ((*COPY, "--rev=1000000"), "the source has lost revisions"),
        ((*COPY, "--extra-keys=remove"), "invalid --extra-keys"),
        ((*COPY, "--extra-keys=delete", "--rev=2"), "omit --rev"),
        (("--prefix=/app/", "--no-dest-prefix", "--extra-keys=delete"), "prefixes overlap"),
    ],
)
def test_a_mirror_that_cannot_be_exact_writes_nothing(etcdctl, stale, words, error) -> None:
    before, (endpoint,) = contents(stale), stale.endpoints
    ran = etcdctl("make-mirror", *words, endpoint, ENDPOINTS=endpoint)
    assert ran.code and error in ran.err
    assert contents(stale) == before


@pytest.mark.parametrize("extra_keys", ["keep", "delete"])
def test_extra_keys_are_kept_or_deleted_on_request(stale, monkeypatch, extra_keys) -> None:
    monkeypatch.setattr(mirroring, "PAGE_KEYS", 2)
    wanted = contents(stale) | {f"/copy/{number}": "new" for number in (2, 4, 6, 8)}
    if extra_keys == "delete":
        wanted = {key: value for key, value in wanted.items() if value != "old"}
    channel = Channel(endpoints=[parse_endpoint(stale.endpoints[0])])
    mirror = mirroring.Mirror(channel, 3, prefix=b"/app/", new_prefix=b"/copy/")
    with ThreadPoolExecutor() as threads, closing(channel):
        running = threads.submit(mirror.run, channel, extra_keys=extra_keys)
        wait_until(lambda: contents(stale) == wanted, lambda: contents(stale))
    assert isinstance(running.exception(), ClientClosed | ToolError)


SHOWING = """
import sys
from types import SimpleNamespace
from petcd.cli.ctl import make_mirror
from petcd.cli.ctl.console import Console
make_mirror.PROGRESS_S = 0
streams = [stream.buffer for stream in (sys.stdin, sys.stdout, sys.stderr)]
mirror = SimpleNamespace(total=1, waiting_for="")
make_mirror._show_progress(SimpleNamespace(console=Console(*streams)), mirror)
"""


def test_a_mirror_exits_silently_when_its_stdout_is_closed() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    ended = subprocess.run(
        [sys.executable, "-c", SHOWING], stdout=writer, stderr=subprocess.PIPE, check=False
    )
    os.close(writer)
    assert (ended.returncode, ended.stderr) == (141, b"")
