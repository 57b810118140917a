"""What a member remembers about its crashes, its clients' certificates and its verifications."""

import resource
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from petcd.server.backup.verifier import is_inconclusive
from petcd.server.health.client_certificates import IDLE_S_MAX, TRACKED_MAX, ClientCertificates
from petcd.server.health.disks import Volumes, read_disks
from petcd.server.health.unclean_starts import record_start, unclean_start_ages_s
from petcd.storage.backup.hook import CommandFailure
from petcd.tools.cluster_files.authority import Authority
from petcd.tools.cluster_files.folder import ROLES

DAY_S = 86_400
INIT_CA = Authority.make(ROLES[0].title, datetime.now(UTC)).identity.name


class Clients(ClientCertificates):
    def __init__(self) -> None:
        super().__init__(lambda: self.time_s)
        self.time_s = 0.0

    def connect(
        self, days: float, host: str = "a", *, issuer: str = INIT_CA, first_day: float = 0
    ) -> object:
        certificate = SimpleNamespace(
            identity=SimpleNamespace(common_name="app"),
            issuer=issuer.encode(),
            not_before=datetime.fromtimestamp(first_day * DAY_S, UTC),
            not_after=datetime.fromtimestamp((first_day + days) * DAY_S, UTC),
        )
        self.time_s += 1
        self.opened(connection := object(), f"{host}:1", certificate)
        return connection

    def hosts(self) -> list[str]:
        return [each.source for each in self.expiring()]


def test_a_certificate_becomes_due_during_a_long_connection() -> None:
    clients = Clients()
    connection = clients.connect(365)
    assert not clients.hosts()
    clients.time_s = 340 * DAY_S
    assert clients.hosts() == ["a"]
    clients.closed(connection)
    assert clients.hosts() == ["a"]
    clients.time_s += IDLE_S_MAX + 1
    assert not clients.hosts()


def test_a_renewal_counts_only_for_its_host_and_for_closed_connections() -> None:
    clients = Clients()
    clients.closed(clients.connect(5, "b"))
    old = clients.connect(5)
    clients.connect(365)
    assert clients.hosts() == ["b", "a"]
    clients.closed(old)
    assert clients.hosts() == ["b"]


@pytest.mark.parametrize("days", [0.1, 1, 2, 3, 6, 7.1])
def test_a_short_lived_certificate_is_reported_only_if_its_renewal_is_overdue(days: float) -> None:
    clients = Clients()
    for age in 0, 0.7:
        clients.time_s = age * days * DAY_S
        clients.connect(days, issuer="other")
        assert not clients.hosts()
    clients.time_s = 0.8 * days * DAY_S
    assert bool(clients.hosts()) == (days > 1)
    clients.connect(days, issuer="other")
    assert clients.hosts() == ["a"]


@pytest.mark.parametrize("days", [1, 2, 29])
def test_a_new_certificate_of_petcd_init_is_reported_whatever_its_lifetime(days: int) -> None:
    clients = Clients()
    clients.closed(clients.connect(days))
    clients.connect(days, first_day=0.001)
    assert clients.hosts() == ["a"]


@pytest.mark.parametrize(
    ("days", "due_day"), [(3, 2.25), (7, 5.25), (30, 22.5), (48, 36), (365, 335)]
)
def test_another_ca_gets_time_to_renew_its_certificate(days: int, due_day: float) -> None:
    clients = Clients()
    clients.connect(days, issuer="other")
    clients.time_s = due_day * DAY_S - 1
    assert not clients.hosts()
    clients.time_s += 2
    assert clients.hosts() == ["a"]


@pytest.mark.parametrize("from_init", [True, False])
def test_regular_renewals_are_reported_only_when_they_stop(from_init: bool) -> None:
    clients, issuer = Clients(), INIT_CA if from_init else "other"
    connection = clients.connect(3, issuer=issuer)
    clients.time_s = 2 * DAY_S
    for day in 2, 4:
        clients.closed(connection)
        connection = clients.connect(3, issuer=issuer, first_day=day)
        clients.time_s += 2 * DAY_S
        assert not clients.hosts()
    clients.time_s += DAY_S / 2
    assert clients.hosts() == ["a"]


def test_many_clients_do_not_displace_the_first_expiry() -> None:
    clients = Clients()
    for number in range(2 * TRACKED_MAX):
        clients.closed(clients.connect(5 if number == 300 else 20, str(number)))
    assert "300" in clients.hosts() and len(clients.hosts()) == TRACKED_MAX


def test_only_valid_lines_of_the_last_day_count_as_crashes(tmp_path: Path) -> None:
    (tmp_path / "member").mkdir()
    lines = b"1\n999940\r\n\xff\0\n-5\n1000100\n2000000\n" + b"9" * 5000
    (tmp_path / "member/crashes").write_bytes(lines)
    assert unclean_start_ages_s(str(tmp_path), 1_000_000) == [60, 100]


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        (CommandFailure("exit code 6", "Error: No space left on device", 6), True),
        (CommandFailure("exit code -9", "Timeline a: restored", -9), True),
        (CommandFailure("killed after 3600s", "Timeline a: restored"), True),
        (CommandFailure("exit code 1", "", 1), True),
        (CommandFailure("exit code 1", "No space left on device. a is corrupt.", 1), False),
    ],
)
def test_a_lack_of_resources_is_no_verdict_on_a_backup(
    failure: CommandFailure, expected: bool
) -> None:
    assert is_inconclusive(failure) == expected


def test_only_a_set_aside_directory_with_data_is_reported(tmp_path: Path) -> None:
    for number, name in enumerate(("format", "snap/db", "wal/0.wal")):
        file = tmp_path / f"member.old-{number}/member/{name}"
        file.parent.mkdir(parents=True)
        file.touch()
    assert read_disks(str(tmp_path), Volumes()).set_aside == ["member.old-1", "member.old-2"]


def test_short_lived_certificates_do_not_displace_one_that_is_due() -> None:
    clients = Clients()
    clients.connect(5)
    for number in range(3 * TRACKED_MAX):
        clients.connect(1, str(number), issuer="other")
    assert clients.hosts() == ["a"]


def test_a_full_table_is_not_searched_for_each_new_client() -> None:
    clients = Clients()
    with patch.object(clients, "_forget_unused", wraps=clients._forget_unused) as search:
        for number in range(4 * TRACKED_MAX):
            clients.closed(clients.connect(365, str(number)))
            assert len(clients._uses) <= 2 * TRACKED_MAX
    assert search.call_count < 4


def start_at(path: Path, *times_s: int) -> None:
    """Start a member at each of the times, and never stop it gracefully."""
    (path / "member").mkdir(exist_ok=True)
    lock = SimpleNamespace(path_of=lambda name: str(path / name))
    for time_s in times_s:
        record_start(SimpleNamespace(path=str(path), lock=lock), time_s)


def test_a_start_with_a_wrong_clock_keeps_the_earlier_crashes(tmp_path: Path) -> None:
    start_at(tmp_path, 999_000, 999_900, 5, 9_000_000, 999_990)
    assert unclean_start_ages_s(str(tmp_path), 1_000_000) == [100, 10]


def test_a_failed_write_keeps_the_earlier_crashes(tmp_path: Path) -> None:
    start_at(tmp_path, 10, 20)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        start_at(tmp_path, 30)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert unclean_start_ages_s(str(tmp_path), 100) == [80]
    assert sorted(each.name for each in (tmp_path / "member").iterdir()) == ["crashes", "running"]
