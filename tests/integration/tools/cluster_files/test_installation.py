"""What `petcd install` writes and refuses, for a host whose files are in a temporary directory."""

import datetime
import os
import shutil
from pathlib import Path

import pytest

from petcd.tools.cluster_files import decision, host_directories, installation, running_member
from petcd.tools.cluster_files.addresses import MemberAddress
from petcd.tools.cluster_files.authority import Authority
from petcd.tools.cluster_files.installation import Plan
from petcd.tools.cluster_files.installed import Owner
from petcd.tools.cluster_files.stamp import STAMP
from petcd.tools.cluster_files.systemd_files import environment_file
from petcd.wire.doctor import ConditionFacts, MemberFacts, Setting, StateFacts
from tests.support.tools.petcd_commands import run_init

BACKUP = "--backup-dir=/b/etcd"


class Site:
    """The directory of `petcd init`, and one host."""

    def __init__(self, root: Path) -> None:
        self.root, self.etc = root, root / "etc"
        self.environment, self.yaml = self.etc / "etcd.conf", self.etc / "m1/etcd.yaml"
        self.etc.mkdir()

    def create(self, *words: str, folder: str = "tls") -> None:
        members = "--member=m1=10.0.0.1,m2=10.0.0.2"
        places = f"--config-dir={self.etc}", f"--data-dir={self.root}/data"
        self.init(members, *places, *words, folder=folder)

    def init(self, *words: str, folder: str = "tls") -> None:
        assert run_init([str(self.root / folder), *words]) == 0

    def plan(self, name: str = "m1", folder: str = "tls", *, discards: bool = False) -> Plan:
        source = f"{self.root}/{folder}/members/{name}"
        return installation.plan(source, str(self.environment), discards_edits=discards)

    def install(self, *, discards: bool = False) -> Plan:
        plan, owner = self.plan(discards=discards), Owner(os.getuid(), os.getgid())
        os.makedirs(plan.member.data_dir, exist_ok=True)
        installation.write_files(plan, owner)
        installation.mark_data(plan, owner)
        installation.record(plan)
        return plan

    def store_data(self, name: str = "m1") -> None:
        (self.root / f"data/{name}.etcd/member/wal").mkdir(parents=True)
        (self.root / f"data/{name}.etcd/member/wal/0-0.wal").touch()

    def edit(self, line: str) -> None:
        self.yaml.write_text(self.yaml.read_text() + line)


@pytest.fixture
def site(tmp_path: Path) -> Site:
    site = Site(tmp_path)
    site.create(BACKUP)
    site.install()
    site.store_data()
    return site


def test_a_member_learns_the_retired_peer_urls_without_a_restart(site: Site) -> None:
    site.init("--retire=m2", "--lost")
    assert not site.install().settings
    assert (site.etc / "m1/retired-peer-urls").read_text() == "https://10.0.0.2:2380\n"


def test_only_a_new_destination_is_refused_without_rclone(site: Site, monkeypatch) -> None:
    site.init("--set=backup-remote=:s3,secret_access_key=hunter2:bucket")
    monkeypatch.setattr(shutil, "which", lambda name: None)
    with pytest.raises(installation.InstallError, match="needs rclone"):
        site.plan()
    monkeypatch.setattr(shutil, "which", lambda name: name)
    assert "hunter2" not in str(site.install().changes)
    monkeypatch.setattr(shutil, "which", lambda name: None)
    assert not site.plan().changes


def test_only_a_changed_setting_needs_a_restart(site: Site) -> None:
    assert not site.install().files
    for words in ["--renew", "--all"], ["--new-ca"], ["--end-old-ca"], ["--member=m3=10.0.0.3"]:
        site.init(*words)
        plan = site.install()
        assert plan.files and not plan.settings, words
    site.init("--set=snapshot-count=7")
    installation.write_files(site.plan(), Owner(os.getuid(), os.getgid()))  # then interrupted
    assert site.install().adopted == ["snapshot-count"] and not site.install().adopted


def test_the_host_s_edits_are_kept_or_reported_as_a_conflict(site: Site) -> None:
    site.edit("# tuned\nsnapshot-count: 5  # small disk\n")
    site.init("--set=max-txn-ops=200")
    plan = site.install()
    assert "# tuned\nsnapshot-count: 5  # small disk\nmax-txn-ops: 200\n" in site.yaml.read_text()
    assert plan.edits == [f"snapshot-count is 5 in {site.yaml}, and not set in the directory"]
    assert not plan.notes
    site.init("--set=snapshot-count=7")
    with pytest.raises(ValueError, match="directory have changed snapshot-count"):
        site.plan()
    site.yaml.write_text(site.yaml.read_text().replace("snapshot-count: 5", ""))
    assert site.install().member.config.snapshot_count == 7


def test_an_edit_that_the_directory_adopts_is_no_conflict_and_no_change(site: Site) -> None:
    site.edit("snapshot-count: 5\n")
    site.init("--set=snapshot-count=5")
    plan = site.plan()
    assert not (plan.settings or plan.edits or plan.files) and plan.adopted == ["snapshot-count"]


def test_edits_are_listed_without_secrets_and_can_be_discarded(site: Site) -> None:
    site.init("--set=max-txn-ops=200")
    site.install()
    site.yaml.write_text(site.yaml.read_text().replace("max-txn-ops: 200\n", "# tuned\n"))
    site.edit("snapshot-count: 5\nbackup-hook: send hunter2\npasword: hunter2\n")
    site.environment.write_text(site.environment.read_text() + "ETCD_LEADER_PRIORITY=5\n")
    edits = site.plan().edits
    names = {"max-txn-ops", "snapshot-count", "backup-hook", "pasword", "leader-priority"}
    assert {line.split()[0] for line in edits} == names and "hunter2" not in "".join(edits)
    site.init("--set=snapshot-count=7")
    plan = site.install(discards=True)
    assert {"snapshot-count", "max-txn-ops", str(site.environment)} <= set(plan.settings)
    assert not plan.edits and "# tuned" in site.yaml.read_text()
    plan = site.plan()
    assert not (plan.edits or plan.files or plan.settings)
    assert plan.member.config.snapshot_count == 7 and "ETCD_LEADER_PRIORITY" not in plan.variables


@pytest.mark.parametrize("line", [b"snapshot-count: many\n", b"a: [\n", b"\xff\n"])
def test_an_edit_that_prevents_the_start_can_be_discarded(site: Site, line: bytes) -> None:
    valid = site.yaml.read_bytes()
    site.yaml.write_bytes(valid + line)
    with pytest.raises(ValueError):
        site.plan()
    assert site.install(discards=True).settings and site.yaml.read_bytes() == valid


def test_unusable_directories_are_refused_before_any_is_created(site: Site) -> None:
    plan = site.plan()
    with pytest.raises(ValueError, match="missing does not exist"):
        host_directories.check(plan, f"{site.root}/missing/etcd", None)
    with pytest.raises(ValueError, match="is a file"):
        host_directories.check(plan, str(site.yaml), None)
    site.init(f"--set=audit-log={site.yaml}/logs/audit.log")
    with pytest.raises(ValueError, match="is a file"):
        host_directories.check_logs(site.plan(), None)


def test_only_a_log_directory_outside_the_system_s_directories_is_created(site: Site) -> None:
    site.init("--set=log-outputs=stderr,/etc/petcd-missing/etcd.log")
    with pytest.raises(ValueError, match="system directory"):
        host_directories.check_logs(site.plan(), None)
    site.init(f"--set=log-outputs=stderr,/run/petcd-missing/a.log,{site.root}/logs/etcd/a.log")
    host_directories.check_logs(site.plan(), None)
    assert host_directories.missing_log_directories(site.plan()) == [f"{site.root}/logs/etcd"]


@pytest.mark.parametrize("line", ["tls-min-version: TLS9\n", "cipher-suites: [NONE]\n"])
def test_a_tls_setting_that_prevents_the_start_is_refused(site: Site, line: str) -> None:
    site.edit(line)
    with pytest.raises(ValueError, match=r"would not start.*--discard-edits"):
        decision.check_tls_settings(site.plan())
    decision.check_tls_settings(site.plan(discards=True))


@pytest.mark.parametrize("line", ["force-new-cluster: true", "wal-dir: /var/lib/etcd/elsewhere"])
def test_no_restart_puts_an_edit_into_effect_that_endangers_data(site: Site, line: str) -> None:
    data_dir = Path(site.plan().member.data_dir)
    (data_dir / "member/snap").mkdir(parents=True, exist_ok=True)
    (data_dir / "member/snap/db").touch()
    site.edit(line + "\n")
    detail = f"{site.yaml} has changes that are not in effect: {line.partition(':')[0]}"
    facts = MemberFacts(
        state=StateFacts(settings=[Setting(name="data-dir", value=str(data_dir))]),
        conditions=[ConditionFacts(code="restart_differs", detail=detail)],
    )
    with pytest.raises(ValueError, match="undo that edit"):
        running_member.check_pending_edits(site.plan(), facts)
    running_member.check_pending_edits(site.plan(discards=True), facts)


def test_the_host_s_own_ca_and_backup_key_are_not_lost(site: Site) -> None:
    own = Authority.make("company CA", datetime.datetime.now(datetime.UTC)).trusted()
    bundle, key = site.etc / "m1/ca.pem", site.etc / "m1/backup.key"
    bundle.write_bytes(bundle.read_bytes() + own)
    site.init("--new-ca")
    site.install()
    assert bundle.read_bytes() == (site.root / "tls/members/m1/ca.pem").read_bytes() + own
    key.write_text("A" * 43 + "=\n" + key.read_text())
    with pytest.raises(ValueError, match="has a backup key that"):
        site.plan()


def test_another_member_or_cluster_is_refused_over_existing_data(site: Site) -> None:
    site.create(BACKUP, folder="other")
    with pytest.raises(ValueError, match="runs the member m1, which has data"):
        site.plan("m2")
    with pytest.raises(ValueError, match="runs the member m1 of another cluster"):
        site.plan(folder="other")
    shutil.rmtree(site.etc)  # A new operating system finds the old data volume.
    with pytest.raises(ValueError, match="has data that belongs to m1 of the cluster petcd-"):
        site.plan(folder="other")
    assert site.plan().member.has_data
    (site.root / "data/m1.etcd/.installed").unlink()
    with pytest.raises(ValueError, match="has data that is unknown"):
        site.plan()


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [("m1.etcd", "new.etcd", "move the data first"), (":2380", ":2390", "cannot change")],
)
def test_a_member_is_not_separated_from_its_data_or_its_peer_url(
    site: Site, old: str, new: str, text: str
) -> None:
    path = site.root / "tls/members/m1/etcd.yaml"
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(ValueError, match=text):
        site.plan()


def test_a_host_that_was_installed_by_hand_gains_the_setup(tmp_path: Path) -> None:
    site = Site(tmp_path)
    site.create()
    shutil.copytree(tmp_path / "tls/members/m1", site.etc / "m1")
    site.environment.write_text(f'ETCD_CONFIG_FILE="{site.yaml}"\n')
    site.edit("backup-dir: /mine\naudit-log: /audit\n")
    site.store_data()
    with pytest.raises(ValueError, match="has only the TLS setup"):
        site.plan()
    site.init(BACKUP)
    for settings in ["join", "backup-key-file", "join-cert-file", "join-key-file"], []:
        plan = site.install()
        config = plan.member.config
        assert plan.settings == settings and len(config.join.urls) == 2
        assert config.backup and config.backup.directory == "/mine" and config.audit_log


def test_the_package_s_environment_file_is_taken_over_unless_it_is_in_use(tmp_path: Path) -> None:
    site, alone = Site(tmp_path), MemberAddress("default", "localhost")
    site.create(BACKUP)
    text = environment_file(alone, [alone], f"{tmp_path}/data/default.etcd", "etcd-cluster")
    site.environment.write_text(text + "ETCD_SNAPSHOT_COUNT=5\n")
    with pytest.raises(ValueError, match="sets ETCD_SNAPSHOT_COUNT, which the member would ignore"):
        site.plan()
    site.environment.write_text(text + "ETCD_LEADER_PRIORITY=5\n")
    config = site.plan().member.config
    assert (config.name, config.leader_priority, config.notes) == ("m1", 5, ())
    site.store_data("default")
    with pytest.raises(ValueError, match="runs the member default, which has data"):
        site.plan()


def test_an_outdated_copy_is_refused_with_its_differences(site: Site) -> None:
    shutil.copytree(site.root / "tls", site.root / "copy")
    site.init("--set=snapshot-count=7")
    site.install()
    with pytest.raises(ValueError, match=r"(?s)is outdated.*snapshot-count: 7 -> .not set"):
        site.plan(folder="copy")
    site.init("--renew", "--all", folder="copy")
    with pytest.raises(ValueError, match=r"(?s)has diverged.*snapshot-count.*peer.pem differs"):
        site.plan(folder="copy")
    for folder in "tls", "copy":  # as from petcd 0.5.0
        (site.root / folder / "members/m1" / STAMP).unlink()
    assert not site.plan().files
    with pytest.raises(ValueError, match="is outdated"):
        site.plan(folder="copy")


@pytest.mark.parametrize("name", ["peer.pem", "server.pem", "peer-ca.pem", "root.pem"])
def test_a_truncated_certificate_is_refused(site: Site, name: str) -> None:
    os.truncate(site.root / "tls/members/m1" / name, 300)
    with pytest.raises(ValueError, match=f"could not use the new {name}"):
        site.plan()


def test_a_lost_configuration_file_is_replaced_without_a_restart(site: Site) -> None:
    site.yaml.unlink()
    plan = site.install()
    assert plan.before and not plan.settings and site.yaml.exists()


@pytest.mark.parametrize("text", ["no", "0123", "1:30", "1.10", "2027-13-01", "=", "a\t"])
def test_a_value_reaches_the_host_as_the_server_reads_it(site: Site, text: str) -> None:
    path = site.root / "tls/members/m1/etcd.yaml"
    path.write_text(path.read_text() + f"audit-log: {text}\n")
    assert site.install().member.config.audit_log == text.strip()


def test_a_link_in_the_data_directory_is_replaced_and_not_followed(site: Site) -> None:
    other, label = site.root / "other", site.root / "data/m1.etcd/.installed"
    other.write_text("kept")
    label.unlink()
    for path in label, label.with_name(".installed.part"):
        path.symlink_to(other)
    site.install()
    assert other.read_text() == "kept" and label.read_text().startswith("m1 of")
