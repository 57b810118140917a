"""Packages for the system, of a petcd that is not compiled; `./dev package --try` does more."""

import gzip
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from importlib.metadata import distribution
from pathlib import Path

import pytest

from devtools.packaging import deb, man_pages, rpm, scripts, tree
from devtools.packaging.environment import HOME, PACKAGES, PYTHON, compile_bytecode
from devtools.packaging.tree import Contents
from petcd.cli.container import etcd_arguments
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.server.config.settings import load_config
from petcd.tools.cluster_files.systemd_files import HARDENING, STATE_DIR
from petcd.tools.compiling.wheel import description, pack
from petcd.version import PETCD_VERSION

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
DATE = 1_700_000_000
LINK_AT_BOOT = "etc/systemd/system/multi-user.target.wants/etcd.service"


def needs(tool: str) -> None:
    if shutil.which(tool) is None:
        pytest.skip(f"there is no {tool} here")


@pytest.fixture(scope="module")
def contents(tmp_path_factory: pytest.TempPathFactory) -> Contents:
    folder = tmp_path_factory.mktemp("package")
    wheel = pack(ROOT / "src", description(distribution("petcd")), folder)
    return tree.make(folder / "tree", wheel, bytecode=False)


@pytest.fixture(scope="module")
def small(contents: Contents) -> Contents:
    """Without most modules, for tests that pack and install again and again."""
    root = contents.root.with_name("small") / "tree"
    left_out = shutil.ignore_patterns("petcd", "uvloop", "cryptography", "dns", "yaml", "lmdb")
    shutil.copytree(contents.root / PACKAGES.parent, root / PACKAGES.parent, ignore=left_out)
    left_out = shutil.ignore_patterns(PYTHON)
    shutil.copytree(contents.root, root, symlinks=True, ignore=left_out, dirs_exist_ok=True)
    return replace(contents, root=root)


@pytest.fixture(scope="module")
def package(small: Contents) -> Path:
    needs("dpkg-deb")
    return deb.build(small, small.root.parent, DATE, "none")


@pytest.fixture
def dpkg(tmp_path: Path) -> Callable[..., str]:
    """The real one, which installs below `tmp_path` and runs the package's scripts for it."""
    needs("dpkg")
    if subprocess.run(["id", "-u"], capture_output=True, check=True).stdout != b"0\n":
        pytest.skip("only root can install packages")
    for folder in ("var/lib/dpkg/info", "var/lib/dpkg/updates", "var/log", "etc"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("var/lib/dpkg/status", "etc/passwd", "etc/group", "etc/shadow", "etc/gshadow"):
        (tmp_path / name).touch()
    forced = ("script-chrootless", "depends", "unsafe-io")
    options = [f"--root={tmp_path}", *(f"--force-{name}" for name in forced)]

    def run(*words: str) -> str:
        command = ["dpkg", *options, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


def test_the_commands_run_from_the_contents_of_the_package(
    contents: Contents, tmp_path: Path
) -> None:
    home = tmp_path / "petcd"
    shutil.copytree(contents.root / HOME / "bin", home / "bin", symlinks=True)
    (home / "lib").symlink_to(contents.root / HOME / "lib")
    python = Path(sys.executable).resolve()  # the system may have another one, or none
    assert (home / "bin/python").readlink() == Path(f"/usr/bin/{PYTHON}")
    (home / "bin/python").unlink()
    (home / "bin/python").symlink_to(python)
    (home / "pyvenv.cfg").write_text(f"home = {python.parent}\n")
    command = [home / "bin/python", "-IB", home / "bin/etcdctl", "version"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout.startswith("etcdctl version: 3.5."), done.stderr
    modules = "import bcrypt, google_crc32c, lmdb, uvloop.loop"
    subprocess.run([home / "bin/python", "-IB", "-c", modules], check=True)
    launcher = contents.root / "usr/bin/etcd"  # SELinux would use the label of a link's target.
    assert not launcher.is_symlink() and launcher.read_text() == (home / "bin/etcd").read_text()


def test_bytecode_is_written_into_the_package_despite_a_cache_prefix(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = tmp_path / "tree" / PACKAGES / "module.py"
    module.parent.mkdir(parents=True)
    module.write_text("a = 1\n")
    monkeypatch.setattr(sys, "pycache_prefix", str(tmp_path / "elsewhere"))
    compile_bytecode(tmp_path / "tree")
    assert list(module.parent.glob("__pycache__/module.*.pyc"))


def test_the_packages_include_the_notice(contents: Contents) -> None:
    assert "The etcd Authors" in (contents.root / "usr/share/doc/petcd/NOTICE").read_text()
    assert "/usr/share/doc/petcd/NOTICE" in rpm.listed(contents.root)


def test_the_deb_declares_its_dependencies_and_conflicts(package: Path) -> None:
    shown = subprocess.run(
        ["dpkg-deb", "--field", package], capture_output=True, text=True, check=True
    )
    fields = dict(re.findall(r"^(\S+): (.*)$", shown.stdout, re.MULTILINE))
    assert {PYTHON, "passwd"} <= set(fields["Depends"].split(", "))
    assert re.search(r"libc6 \(>= 2\.\d+\)", fields["Depends"])
    assert fields["Conflicts"] == "etcd, etcd-server, etcd-client"
    assert fields["Version"] == f"{PETCD_VERSION}-1.py{PYTHON[6:]}"


def test_settings_and_data_outlive_upgrades_and_removals(
    package: Path, dpkg: Callable[..., str], tmp_path: Path
) -> None:
    at_boot, settings = tmp_path / LINK_AT_BOOT, tmp_path / "etc/etcd/etcd.conf"
    data = tmp_path / "var/lib/etcd/default.etcd"
    data.mkdir(parents=True)
    at_boot.parent.mkdir(parents=True)
    at_boot.symlink_to("/lib/systemd/system/etcd.service")  # left by a distribution's etcd
    assert "run: systemctl enable --now etcd" in dpkg("--install", str(package))
    assert not at_boot.is_symlink()
    assert (
        settings.stat().st_mode & 0o777 == 0o600 and 'ETCD_NAME="default"' in settings.read_text()
    )
    assert re.match(
        r"etcd:x:\d+:\d+:etcd member:/var/lib/etcd:", (tmp_path / "etc/passwd").read_text()
    )

    at_boot.symlink_to("/usr/lib/systemd/system/etcd.service")  # systemctl enable
    settings.write_text('ETCD_NAME="mine"\n')
    dpkg("--install", str(package))
    assert at_boot.is_symlink()
    dpkg("--remove", "petcd")
    assert settings.read_text() == 'ETCD_NAME="mine"\n'
    assert not (tmp_path / HOME).exists()
    assert "the data in /var/lib/etcd was not deleted" in dpkg("--purge", "petcd")
    assert data.exists() and not settings.exists()


def test_an_upgrade_does_not_restrict_a_service_that_ran_without_hardening(
    package: Path, dpkg: Callable[..., str], tmp_path: Path
) -> None:
    unit = tmp_path / "usr/lib/systemd/system/etcd.service"
    drop_in = tmp_path / scripts.UNRESTRICTED_FILE.lstrip("/")
    for _ in ("installation", "upgrade"):
        dpkg("--install", str(package))
        assert not drop_in.exists()
    unit.write_text(re.sub(rf"(?m)^({'|'.join(HARDENING)})=.*\n", "", unit.read_text()))
    assert scripts.UNRESTRICTED_FILE in dpkg("--install", str(package))
    assert "\n[Service]\nNoNewPrivileges=no\n" in drop_in.read_text()
    dpkg("--purge", "petcd")
    assert not drop_in.exists()


def test_an_upgrade_does_not_recreate_deleted_settings(
    package: Path, dpkg: Callable[..., str], tmp_path: Path
) -> None:
    dpkg("--install", str(package))
    (tmp_path / "etc/etcd/etcd.conf").unlink()  # It would override a drop-in's variables.
    dpkg("--install", str(package))
    assert not (tmp_path / "etc/etcd/etcd.conf").exists()


def test_the_same_input_gives_the_same_package(small: Contents, package: Path) -> None:
    before = package.read_bytes()
    shutil.rmtree(small.root.with_name("deb"))
    (small.root / "usr").touch()
    assert deb.build(small, package.parent, DATE, "none").read_bytes() == before


def test_rpm_finds_every_file_and_keeps_changed_settings(small: Contents) -> None:
    needs("rpmbuild")
    made = rpm.build(small, small.root.parent, DATE, "w1.gzdio")

    def asked(*words: str) -> list[str]:
        command = ["rpm", "--query", "--package", str(made), *words]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()

    assert f"/usr/bin/{PYTHON}" in asked("--requires")
    assert asked("--configfiles") == ["/etc/etcd/etcd.conf"]
    packed = {name for name in asked("--list") if not (small.root / name[1:]).is_dir()}
    there = {path for path in small.root.rglob("*") if path.is_symlink() or path.is_file()}
    assert packed == {f"/{path.relative_to(small.root)}" for path in there}


@pytest.mark.parametrize("program", ["etcd", "etcdctl", "etcdutl", "petcd"])
def test_man_shows_the_help(contents: Contents, program: str) -> None:
    page = contents.root / f"usr/share/man/man1/{program}.1.gz"
    text = gzip.decompress(page.read_bytes()).decode()
    macros = {line.split()[0] for line in text.splitlines() if line[:1] in (".", "'")}
    assert macros <= {".TH", ".SH", ".SS", ".PP", ".TP", ".PD", ".nf", ".fi"}
    needs("man")
    done = subprocess.run(
        ["man", "--warnings", "-l", page], capture_output=True, text=True, check=True
    )
    assert done.stdout.startswith(f"{program.upper()}(1)") and not done.stderr


def test_man_petcd_has_every_command() -> None:
    page = man_pages.pages()["petcd"]
    for name in [entry.name for entry in PETCD.entries]:
        assert re.search(f'^\\.SH "petcd {name}[ "]', page, re.MULTILINE), name


def test_the_image_serves_clients_from_outside() -> None:
    lines = dict(re.findall(r"^([A-Z]+) (.*)$", (ROOT / "Containerfile").read_text(), re.MULTILINE))
    config = load_config(etcd_arguments(json.loads(lines["CMD"]), {}), {})
    assert config.listen_client_urls == ("http://0.0.0.0:2379",)
    assert not Path(config.data_dir).is_absolute()  # it is in the volume
    assert lines["WORKDIR"] == lines["VOLUME"] == STATE_DIR.rstrip("/")
