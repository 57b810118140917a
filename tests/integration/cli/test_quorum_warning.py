"""`etcdctl member add` asks on a terminal before a new voter costs the quorum."""

import io

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.quorum_warning import confirm_new_voter
from testkit.ports import free_port


class Terminal(io.BytesIO):
    def isatty(self) -> bool:
        return True


def add(server: petcd.Server, *words: str, answer: bytes = b"", out: type = Terminal):
    """Return the exit code and stderr. The last word is followed by a new peer URL."""
    err = Terminal()
    arguments = ["member", "add", "m2", *words, f"http://127.0.0.1:{free_port()}"]
    env = {"ETCDCTL_ENDPOINTS": server.endpoint}
    code = etcdctl.run(arguments, env, Console(Terminal(answer), out(), err))
    return code, err.getvalue().decode()


@pytest.fixture
def server(tmp_path):
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    urls = dict.fromkeys(("listen_client_urls", "advertise_client_urls"), client)
    urls |= dict.fromkeys(("listen_peer_urls", "initial_advertise_peer_urls"), peer)
    with petcd.Server(process=False, data_dir=tmp_path, **urls) as started:
        yield started


def test_a_single_member_gets_a_voter_only_after_a_yes(server: petcd.Server) -> None:
    for words in ["--peer-urls"], []:  # The second form is that of the v2 API.
        code, err = add(server, *words, answer=b"\n")
        assert code == 1 and "2 of 2 voters" in err and "no member was added" in err
    with server.client() as client:
        assert len(client.members.list()) == 1
    assert add(server, "--learner", "--peer-urls") == (0, "")
    code, err = add(server, "--peer-urls", answer=b"y\n")
    assert code == 0 and "2 of 2 voters" in err


def test_a_script_is_not_asked(server: petcd.Server) -> None:
    assert add(server, "--peer-urls", out=io.BytesIO) == (0, "")


@pytest.mark.parametrize(
    ("names", "is_safe"),
    [(["a", "b"], True), (["a", "b", "c"], True), (["a", "b", ""], False), (["a"], False)],
)
def test_only_started_voters_count(names: list[str], is_safe: bool) -> None:
    assert confirm_new_voter(Console(Terminal(), Terminal(), Terminal()), names) == is_safe
