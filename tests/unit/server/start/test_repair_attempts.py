"""Which donors a repair tries, and when it retries or gives up. Files and peers are fakes."""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from petcd.server.peers.rafthttp.errors import MemberRemoved
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.start import repair
from petcd.server.start.repair import MustBeReplaced, NamedByAlarm, Repair, RepairFailed
from petcd.server.start.repair_donors import Donors, find_donors
from tests.support.harness.skipping_loop import run_skipping
from tests.support.members.startup_fakes import OWN, Peers, config_of, infos, url

DONORS = Donors(infos(2, 3), has_majority=True)


class Attempts:
    def __init__(self, monkeypatch, directory):
        self.data_dir = SimpleNamespace(wal_path="", db_path="", snap_path=str(directory))
        self.hints = SimpleNamespace(members=infos(1, 2, 3), timeline=Mock(), applied_index=5)
        self.read_metadata = Mock(return_value=OWN.encode())
        self.read_hints = Mock(return_value=self.hints)
        self.read_intact_wal = Mock(return_value=Mock(replay=Mock(entries=[])))
        self.find_donors = AsyncMock(return_value=DONORS)
        self.peer_urls_at_join = AsyncMock(return_value=[url(1), url(4)])
        self.stage, self.put_in_place, self.StateDownloads = Mock(), Mock(), Mock(return_value=self)
        for name, fake in vars(self).items():
            if callable(fake):
                monkeypatch.setattr(repair, name, fake)
        self.errors, self.waits, self.handle = [], [], None

    async def download(self, donor_id, peer_url, path):
        Path(path).touch()
        if self.errors:
            raise self.errors.pop(0)
        return f"copy of {donor_id}"

    def run(self, alarm=None, **settings):
        async def scenario():
            started = Repair(config_of(**settings), self.data_dir, None, alarm)
            repaired = await asyncio.wait_for(
                started.run(nullcontext, lambda why: self.waits.append(str(why))), 30
            )
            self.donor_id, self.took_s = repaired.donor_id, asyncio.get_running_loop().time()

        run_skipping(scenario())


@pytest.fixture
def attempts(monkeypatch, tmp_path):
    return Attempts(monkeypatch, tmp_path)


@pytest.mark.parametrize("error", [OSError("reset"), MemberRemoved()])
def test_the_next_donor_is_tried_at_once_and_the_download_is_deleted(attempts, tmp_path, error):
    attempts.errors = [error]
    attempts.run()
    assert (attempts.donor_id, attempts.took_s) == (3, 0)
    assert [call.args[2] for call in attempts.stage.mock_calls] == ["copy of 3"]
    assert list(tmp_path.iterdir()) == []


def test_a_failed_attempt_is_reported_and_repeated_after_a_pause(attempts):
    attempts.errors = [OSError("reset"), MemberRemoved()]
    attempts.run()
    assert (attempts.waits, attempts.took_s) == (["member 2: reset"], repair.PAUSE_S)


def test_a_member_that_all_donors_have_removed_must_be_replaced(attempts):
    attempts.errors = [MemberRemoved(), MemberRemoved()]
    with pytest.raises(MustBeReplaced, match="was removed"):
        attempts.run()


def test_a_member_with_a_damaged_wal_must_be_replaced(attempts):
    attempts.read_intact_wal.side_effect = RepairFailed("torn")
    with pytest.raises(MustBeReplaced, match="torn"):
        attempts.run()


def test_without_a_donor_the_join_urls_supply_more_peers(attempts):
    attempts.find_donors.side_effect = [RepairFailed("no response"), DONORS]
    attempts.run()
    assert attempts.find_donors.call_args.args[1] == {url(2), url(3), url(4)}


def test_a_member_that_only_an_alarm_names_gives_up_after_ten_seconds(attempts):
    attempts.find_donors.return_value = DONORS._replace(has_majority=False)
    with pytest.raises(RepairFailed, match="majority"):
        attempts.run(NamedByAlarm([url(2)], 5))
    assert len(attempts.waits) == 10


@pytest.mark.parametrize(("known", "message"), [([1], "no other member"), ([], "no peer URL")])
def test_a_repair_without_peers_fails_at_once(attempts, known, message):
    attempts.hints.members = infos(*known)
    with pytest.raises(RepairFailed, match=message):
        attempts.run(joins=False)


def test_the_error_says_why_each_peer_is_no_donor(monkeypatch):
    peers = Peers(monkeypatch)
    peers.serve(f"{url(2)}/members", b"starting\n", 503)
    with pytest.raises(RepairFailed, match=f"{url(2)}: starting; {url(3)}: refused"):
        asyncio.run(find_donors(ClusterMembers(peers, OWN.ClusterID), [url(2), url(3)], 1))
