"""The package scripts, with the real dpkg and apt-get on a database of their own."""

import gzip
import shutil
import subprocess
from pathlib import Path

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import packages
from petcd.tools.apply.packages import Package, installed_version
from petcd.tools.apply.scripts import script
from petcd.tools.apply.ssh import Login
from tests.support.harness.external_tools import require_tool
from tests.support.tools.local_ssh import Programs
from tests.support.tools.petcd_commands import run_petcd

LOGIN = Login("h")
INSTALLED = "install ok installed"


def control(name: str, **fields: str) -> str:
    defaults = {"Version": "1.0-1", "Architecture": "all", "Maintainer": "m", "Description": "d"}
    return "".join(
        f"{key}: {text}\n" for key, text in dict(defaults, Package=name, **fields).items()
    )


class Host:
    """A Debian host without repositories."""

    def __init__(self, programs: Programs) -> None:
        self.programs = programs
        self.top = programs.directory
        self.status = self.top / "dpkg" / "status"
        for name in "dpkg", "etc/apt/apt.conf.d", "etc/apt/preferences.d":
            (self.top / name).mkdir(parents=True)
        self.status.touch()
        (self.top / "apt.conf").write_text(f'Dir "{self.top}"; Dir::State::status "{self.status}";')

    def has(self, name: str, status: str = INSTALLED) -> None:
        self.status.write_text(f"{self.status.read_text()}{control(name, Status=status)}\n")

    def package(self, name: str = "petcd", file: str = "usr/lib/petcd/a", **fields: str) -> Package:
        root, path = self.top / "content", self.top / "package.deb"
        for target, text in (("DEBIAN/control", control(name, **fields)), (file, "")):
            (root / target).parent.mkdir(parents=True, mode=0o755)
            (root / target).write_text(text)
        subprocess.run(["dpkg-deb", "-Zgzip", "--build", root, path], check=True)
        return Package(str(path))


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    require_tool("apt-get")
    monkeypatch.setenv("DPKG_ADMINDIR", str(tmp_path / "dpkg"))
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    return Host(Programs(tmp_path, monkeypatch))


@pytest.mark.parametrize(
    ("status", "version"),
    [
        (INSTALLED, "1.0-1"),
        ("hold ok installed", "1.0-1"),
        ("install ok unpacked", ""),
        ("deinstall ok config-files", ""),
    ],
)
def test_only_a_completely_installed_deb_has_a_version(
    host: Host, status: str, version: str
) -> None:
    assert installed_version(LOGIN) == ""
    host.has("petcd", status)
    assert installed_version(LOGIN) == version


@pytest.mark.parametrize(("listed", "version"), [("", ""), ("1-1", "1-1"), ("1-1 2-1", "")])
def test_only_a_completely_installed_rpm_has_a_version(
    host: Host, listed: str, version: str
) -> None:
    host.programs.write("dnf", "exit 1")
    host.programs.write(
        "rpm", f'[ "{listed}" ] || exit 1; [ $2 = --quiet ] || printf "%s\\n" {listed}'
    )
    assert installed_version(LOGIN) == version


def test_a_suitable_package_passes_without_being_installed(host: Host) -> None:
    host.has("python3")
    before = host.status.read_text()
    host.package(Depends="python3", Conflicts="etcd-server").check(LOGIN)
    assert host.status.read_text() == before


@pytest.mark.parametrize(
    ("other", "advice"),
    [("etcd-server", "migration guide"), ("etcd-client", "`sudo apt-get remove etcd-client`")],
)
def test_a_package_that_would_remove_another_is_refused(
    host: Host, other: str, advice: str
) -> None:
    host.has(other)
    with pytest.raises(ToolError, match=f"would remove {other}.*{advice}"):
        host.package(Conflicts=other).check(LOGIN)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"name": "nginx"}, "is the package nginx, not petcd"),
        ({"Architecture": "m68k"}, "built for m68k"),
        ({"Depends": "python9"}, "(?s)apt-get cannot install.*python9"),
        ({"Installed-Size": str(10**12)}, "free some space"),
        ({"file": "usr/bin/env"}, "would overwrite /usr/bin/env"),
    ],
)
def test_a_package_that_cannot_be_installed_is_refused(
    host: Host, fields: dict[str, str], reason: str
) -> None:
    with pytest.raises(ToolError, match=reason):
        host.package(**fields).check(LOGIN)


def test_an_upgrade_may_overwrite_petcd_s_own_commands(host: Host) -> None:
    host.has("petcd")
    package = host.package(file="usr/bin/env", Version="2.0-1")
    package.check(LOGIN)
    assert package.compare(LOGIN) == ("1.0-1", "2.0-1", False)


def test_an_archive_is_refused_with_advice(tmp_path: Path) -> None:
    (tmp_path / "petcd.tar.gz").write_bytes(gzip.compress(b""))
    with pytest.raises(ToolError, match=r"install it on each host .* omit --package"):
        Package(str(tmp_path / "petcd.tar.gz"))


def test_a_held_package_is_refused(host: Host) -> None:
    host.has("petcd", "hold ok installed")
    with pytest.raises(ToolError, match="sudo apt-mark unhold petcd"):
        host.package(Version="2.0-1").check(LOGIN)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--package a.deb b.deb", "--package takes one file, but got a.deb, b.deb"),
        ("tls --package a.rpm b.rpm", "--package takes one file, but got a.rpm, b.rpm"),
        ("a.deb", "pass a package with --package"),
        ("a b", "expected one directory"),
    ],
)
def test_a_misplaced_package_is_a_usage_error(
    capsys: pytest.CaptureFixture[str], words: str, error: str
) -> None:
    assert run_petcd(["apply", *words.split()]) != 0
    assert error in capsys.readouterr().err


def test_a_rebuilt_package_of_the_same_version_is_installed_and_can_be_rolled_back(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packages, "PACKAGE_CACHE_DIR", str(host.top / "cache"))
    monkeypatch.setattr(packages, "INSTALL_LOCK", str(host.top / "lock"))
    first = host.package(file="usr/lib/petcd/first")
    shutil.rmtree(host.top / "content")
    second = host.package(file="usr/lib/petcd/second")
    (host.top / "bin").mkdir()
    programs = Programs(host.top / "bin", monkeypatch)
    for name in "apt-get", "dpkg", "systemctl":
        programs.write(name, "true")
    same, rebuilt = ("1.0-1", "1.0-1", False), ("1.0-1.previous", "1.0-1", False)
    host.has("petcd")
    first.install(LOGIN)
    assert (first.compare(LOGIN), second.compare(LOGIN)) == (same, rebuilt)
    programs.write("apt-get", "false")
    with pytest.raises(ToolError):
        second.install(LOGIN)
    assert second.compare(LOGIN) == rebuilt
    programs.write("apt-get", "true")
    second.install(LOGIN)
    assert (first.compare(LOGIN), second.compare(LOGIN)) == (rebuilt, same)
    second.roll_back(LOGIN, "1.0-1.previous")
    assert first.compare(LOGIN) == same


@pytest.mark.parametrize(
    ("is_listed", "tool"), [("true", "rpm --upgrade"), ("false", "dnf install")]
)
def test_an_rpm_whose_version_is_in_the_database_is_installed_without_dnf(
    host: Host, is_listed: str, tool: str
) -> None:
    host.programs.write("dnf", 'echo dnf "$1"')
    host.programs.write("rpm", f'[ "$1" != -q ] || exec {is_listed}; echo rpm "$1"')
    assert LOGIN.run(script("package_rpm") + "install_file petcd.rpm") == tool
