"""Whole members on loopback repair their databases without a leader, a quorum or a recent donor."""

import asyncio
import http.client
import json
import queue
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from petcd.client import methods
from petcd.server.start import repair
from petcd.storage.errors import BackendCorrupt
from petcd.wire import cluster as members
from petcd.wire import kv
from testkit.polling import wait_until
from tests.support.members.member_content import ask, describe, fill
from tests.support.members.server_cluster import ServerCluster
from tests.support.tools.petcd_commands import run_petcd

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

TIMEOUT_S = 90
VALUE = b"a-private-value"


class Site(ServerCluster):
    def __init__(self, directory: Path, names: str) -> None:
        super().__init__(str(directory), names)
        self.directory, self._starts = directory, {}

    def spawn(self, name, **settings):
        """Starts a member without waiting, and returns the future of its start."""
        server = self.make(name, **settings)

        async def start():
            self._starts[name] = asyncio.current_task()
            await server.start()

        return asyncio.run_coroutine_threadsafe(start(), self._loop)

    def start(self, *names, **settings):
        for start in [self.spawn(name, **settings) for name in names]:
            start.result(TIMEOUT_S)

    def stop(self, name):
        async def end_start():
            self._starts[name].cancel()
            await asyncio.wait([self._starts[name]])

        self.run(end_start(), TIMEOUT_S)
        super().stop(name)

    def stop_all(self):
        for name in sorted(self.servers, key=lambda name: name == self.leader()):
            self.stop(name)

    def ask(self, name, question):
        return ask(self.servers[name].client_addresses[0][1], question)

    def put(self, name, key=b"key", value=VALUE):
        request = kv.PutRequest(key=key, value=value)
        self.ask(name, lambda call: call(methods.PUT, request, kv.PutResponse))

    def fill(self):
        """Writes keys, waits until every member has them, and returns their description."""
        self.ask("a", lambda call: fill(call, 2))
        self.put("a")
        for name in self.servers:
            content = self.content(name)
        return content

    def content(self, name):
        return {**self.ask(name, describe), "member": None}

    def database(self, name):
        return self.directory / name / "member/snap/db"

    def flip(self, name):
        data = self.database(name).read_bytes()
        assert VALUE in data
        self.database(name).write_bytes(data.replace(VALUE, b"A" + VALUE[1:]))

    def destroy(self, name):
        self.database(name).write_bytes(b"corrupt" * 10_000)

    def waits(self, name, text):
        wait_until(
            lambda: text in self.log_of(name), lambda: self.log_of(name), timeout_s=TIMEOUT_S
        )

    def ask_peer_port(self, name, method, target, headers):
        address = self.peer_urls[name].removeprefix("http://")
        with closing(http.client.HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
            connection.request(method, target, headers=headers)
            response = connection.getresponse()
            return response.status, response.read()


@pytest.fixture
def make(tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "PAUSE_S", 0.05)
    sites = []
    yield lambda names: sites.append(Site(tmp_path, names)) or sites[0]
    for site in sites:
        site.close()


@pytest.mark.parametrize(
    ("names", "corrupt", "intact", "damage"),
    [
        ("ab", "a", "b", Site.flip),
        ("abc", "a", "b", Site.destroy),
        ("abcde", "ab", "c", Site.flip),
    ],
)
def test_one_intact_member_restores_the_quorum(make, names, corrupt, intact, damage):
    site = make(names)
    site.start(*names)
    before = site.fill()
    site.stop_all()
    for name in corrupt:
        damage(site, name)
    starts = [site.spawn(name) for name in corrupt]
    site.waits("a", "not repaired: no other member of this cluster responds")
    site.start(*intact)
    for name, start in zip(corrupt, starts, strict=True):
        start.result(TIMEOUT_S)
        assert site.content(name) == before
    assert "sent the database to a corrupt member" in site.log_of(intact)


def test_a_lagging_donor_loses_no_write_that_only_the_corrupt_member_has(make):
    site, settings = make("abc"), {"snapshot_count": 5, "snapshot_catchup_entries": 1}
    site.start(*"abc", **settings)
    site.fill()
    site.stop("b")
    wait_until(site.leader)
    for number in range(20):
        site.put("a", b"acknowledged/%d" % number, b"v")
    before = site.content("a")
    site.stop_all()
    site.flip("a")
    site.start(*"ab", **settings)
    assert site.content("a") == site.content("b") == before


def test_a_sole_voter_repairs_from_its_learner(make):
    site = make("ab")
    site.start("a", initial_cluster=f"a={site.peer_urls['a']}")
    request = members.MemberAddRequest(peerURLs=[site.peer_urls["b"]], isLearner=True)
    site.ask("a", lambda call: call(methods.MEMBER_ADD, request, members.MemberAddResponse))
    site.start("b", initial_cluster_state="existing")
    site.ask("a", lambda call: fill(call, 2))
    site.put("a")
    before = site.content("a")
    site.stop("a")
    site.flip("a")
    site.start("a")
    assert site.content("a") == before


def test_a_sole_member_does_not_wait_for_the_members_in_outdated_flags(make):
    site = make("ab")
    site.start("a", initial_cluster=f"a={site.peer_urls['a']}")
    site.put("a")
    site.stop("a")
    site.flip("a")
    with pytest.raises(BackendCorrupt, match="has no other member; lost: key 'key'"):
        site.start("a")


@pytest.mark.parametrize(
    ("damage", "why"), [(Site.flip, "different histories"), (Site.destroy, "another timeline")]
)
def test_a_majority_of_another_timeline_is_neither_a_donor_nor_a_survivor(
    make, capsys, damage, why
):
    site = make("abc")
    site.start(*"abc")
    site.fill()
    site.stop_all()
    for name in "bc":
        shutil.rmtree(site.directory / name)
    site.start(*"bc")
    site.ask("b", lambda call: fill(call, 3))
    assert run_petcd(["recover", "--data-dir", str(site.directory / "a"), "--dry-run"]) == 1
    assert "belongs to another timeline" in capsys.readouterr().err
    damage(site, "a")
    corrupt = site.database("a").read_bytes()
    site.spawn("a")
    site.waits("a", why)
    assert site.database("a").read_bytes() == corrupt


def test_recover_does_not_drop_a_member_that_waits_for_the_survivor(make, capsys):
    site = make("ab")
    site.start(*"ab")
    site.fill()
    site.stop_all()
    site.flip("a")
    site.spawn("a")
    site.waits("a", "not repaired")
    words = ["recover", "--data-dir", str(site.directory / "b"), "--dry-run"]
    assert run_petcd(words) == 1
    assert "start this member, so that a can copy its database" in capsys.readouterr().err
    site.stop("a")
    assert run_petcd(words) == 0


def test_recover_needs_no_flag_if_one_member_lost_its_database_and_the_other_its_wal(make):
    site = make("ab")
    site.start(*"ab")
    before = site.fill()
    for name in "ab":
        site.stop(name)
    site.destroy("a")
    (segment,) = (site.directory / "b/member/wal").glob("*.wal")
    with segment.open("r+b") as file:
        file.seek(file.read(1 << 20).index(b"key/01"))
        file.write(b"!")
    site.spawn("a")
    site.waits("a", "not repaired")
    assert run_petcd(["recover", "--data-dir", str(site.directory / "b")]) == 0
    site.start("b")
    everything = kv.RangeRequest(key=b"\0", range_end=b"\0")
    found = site.ask("b", lambda call: call(methods.RANGE, everything, kv.RangeResponse))
    assert found.count == before["keys"][0]


def test_a_caller_with_the_ids_of_a_member_gets_no_database(make):
    site = make("abc")
    for start in [site.spawn(n, audit_log=f"{site.directory}/{n}.audit") for n in "abc"]:
        start.result(TIMEOUT_S)
    site.fill()
    cluster_id = f"{site.engine('a').member.membership.cluster_id:x}"
    site.stop("c")
    for name in "ab":
        for member in json.loads(site.ask_peer_port(name, "GET", "/members", {})[1]):
            for nonce in ({}, {"X-Petcd-Nonce": "1"}):
                headers = {"X-Etcd-Cluster-ID": cluster_id, "X-Server-From": f"{member['id']:x}"}
                headers |= {"X-Server-Version": "3.5.0", "X-Min-Cluster-Version": "3.0.0", **nonce}
                status, body = site.ask_peer_port(name, "GET", "/members/state", headers)
                assert status == 403 and VALUE not in body
        assert site.log_of(name).count("denied a request for the database") == 6
        audit_log = site.directory / f"{name}.audit"
        wait_until(lambda path=audit_log: path.read_text().count("GET /members/state") == 6)


def test_a_raft_snapshot_is_audited(make):
    site, settings = make("ab"), {"snapshot_count": 2, "snapshot_catchup_entries": 1}
    audit_log, alone = site.directory / "audit", f"a={site.peer_urls['a']}"
    site.start("a", initial_cluster=alone, audit_log=str(audit_log), **settings)
    wait_until(lambda: site.put("a") or site.engine("a").member.log.compacted >= 2)
    request = members.MemberAddRequest(peerURLs=[site.peer_urls["b"]], isLearner=True)
    site.ask("a", lambda call: call(methods.MEMBER_ADD, request, members.MemberAddResponse))
    site.start("b", initial_cluster_state="existing")
    line = f'"remote":"{site.peer_urls["b"]}","call":"POST /raft/snapshot","outcome":"204"'
    wait_until(lambda: line in audit_log.read_text(), audit_log.read_text)


def test_with_authentication_only_members_get_the_keys_of_recent_requests(make):
    site = make("ab")
    site.start(*"ab", initial_root_password="secret")
    headers = {"X-Server-From": f"{site.engine('b').member.id:x}", "X-Petcd-Nonce": "1"}
    for sent in ({}, headers):
        assert site.ask_peer_port("a", "POST", "/petcd/top", sent)[0] == 403
    ids, responses = {name: site.engine(name).member.id for name in "ab"}, queue.Queue()

    async def ask_as_member():
        port = site.servers["b"]._parts.peer_port
        port.ask(ids["a"], "/petcd/top", b"", TIMEOUT_S, lambda status, _: responses.put(status))

    site.run(ask_as_member())
    assert responses.get(timeout=TIMEOUT_S) == 200
