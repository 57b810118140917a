"""Packages for the system, of a petcd that is not compiled; `./dev package --try` does more."""

import gzip
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import replace
from importlib.metadata import distribution
from pathlib import Path

import pytest

from devtools.packaging import archive, deb, man_pages, rpm, tree
from devtools.packaging.runtime import CONDA_PACKAGES, HOME, LIBRARY, SITE_PACKAGES
from devtools.packaging.tree import Contents
from petcd.cli.container import etcd_arguments
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.server.config.settings import load_config
from petcd.tools.cluster_files.systemd_files import STATE_DIR
from petcd.tools.compiling.wheel import description, pack
from petcd.version import PETCD_VERSION

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]  # The first test builds the runtime.

ROOT = Path(__file__).resolve().parents[2]
DATE = 1_700_000_000
LINK_AT_BOOT = "etc/systemd/system/multi-user.target.wants/etcd.service"


def needs(tool: str) -> None:
    if shutil.which(tool) is None:
        pytest.skip(f"there is no {tool} here")


@pytest.fixture(scope="module")
def contents(tmp_path_factory: pytest.TempPathFactory) -> Contents:
    needs("micromamba")
    folder = tmp_path_factory.mktemp("package")
    wheel = pack(ROOT / "src", description(distribution("petcd")), folder)
    return tree.make(folder / "tree", wheel)


@pytest.fixture(scope="module")
def small(contents: Contents) -> Contents:
    """Without most modules, for tests that pack and install again and again."""
    root = contents.root.with_name("small") / "tree"
    left_out = shutil.ignore_patterns(LIBRARY.name, "lib*.so*")
    shutil.copytree(contents.root, root, symlinks=True, ignore=left_out)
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


@pytest.fixture(scope="module")
def unpacked(contents: Contents, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The archive's directory, at a path with a space."""
    folder = tmp_path_factory.mktemp("an archive")
    made = archive.build(contents, folder, DATE, level=1)
    subprocess.run(["tar", "-xf", made], cwd=folder, check=True)
    return folder / made.name.removesuffix(".tar.gz")


def test_the_archives_commands_run_through_a_link_but_not_as_a_copy(
    unpacked: Path, tmp_path: Path
) -> None:
    (tmp_path / "linked").symlink_to(unpacked / "etcdctl")
    shutil.copy(unpacked / "etcdctl", tmp_path / "copied")
    env = {"PATH": os.defpath, "PYTHONHOME": "/missing"}
    linked, copied = (
        subprocess.run([name, "version"], cwd=tmp_path, env=env, capture_output=True, text=True)
        for name in ("./linked", "./copied")
    )
    assert linked.stdout.startswith("etcdctl version: 3.5."), linked.stderr
    assert copied.returncode == 127 and "link to it instead of copying it" in copied.stderr


def test_the_archive_needs_only_glibc_2_28_and_has_all_bytecode(
    contents: Contents, unpacked: Path
) -> None:
    modules = [path.name.partition(".")[0] for path in (unpacked / LIBRARY).glob("lib-dynload/*")]
    modules += ["bcrypt", "google_crc32c.cext", "jinja2", "lmdb.cpython", "nacl.secret", "uvloop"]
    modules += ["OpenSSL", "opentelemetry.sdk.trace", "petcd.cli.etcd_member", "yaml.cyaml"]
    program = f"import {', '.join(modules)}; print(open('/proc/self/maps').read())"
    maps = subprocess.check_output([unpacked / "bin/python", "-Ic", program], text=True)
    outside = [path for path in re.findall(r" (/.*\.so.*)", maps) if str(unpacked) not in path]
    glibc = r"(ld-linux[\w-]*|lib(c|dl|m|pthread|rt|util))\.so\.\d"
    assert not {path for path in outside if not re.fullmatch(glibc, Path(path).name)}
    assert contents.glibc == "2.28"
    assert all(path.stat().st_mtime == DATE for path in unpacked.rglob("*.pyc"))


def test_the_archive_trusts_the_systems_cas(unpacked: Path) -> None:
    needs("update-ca-certificates")
    program = (
        "from petcd.tools.health_checks import _tls_context\n"
        "from petcd.transport.tls.pem_files import read_trusted\n"
        "assert read_trusted('') and _tls_context().get_ca_certs()"
    )
    subprocess.run([unpacked / "bin/python", "-Ic", program], env={}, check=True)


def test_the_archive_has_all_licenses(unpacked: Path) -> None:
    assert "Apache License" in (unpacked / "LICENSE").read_text()
    for name in CONDA_PACKAGES:
        assert list((unpacked / "licenses" / name).iterdir()), name
    for metadata in (unpacked / SITE_PACKAGES).glob("*.dist-info"):
        assert list(metadata.rglob("LICEN*", case_sensitive=False)), metadata.name


def test_the_packages_commands_are_not_links(contents: Contents) -> None:
    launcher = contents.root / "usr/bin/etcd"  # SELinux would use the label of a link's target.
    assert not launcher.is_symlink() and launcher.read_text().startswith(f"#!/{HOME}/bin/python")


def test_the_packages_include_the_notice(contents: Contents) -> None:
    assert "The etcd Authors" in (contents.root / "usr/share/doc/petcd/NOTICE").read_text()
    assert "/usr/share/doc/petcd/NOTICE" in rpm.listed(contents.root)


def test_the_deb_declares_its_dependencies_and_conflicts(package: Path) -> None:
    shown = subprocess.run(
        ["dpkg-deb", "--field", package], capture_output=True, text=True, check=True
    )
    fields = dict(re.findall(r"^(\S+): (.*)$", shown.stdout, re.MULTILINE))
    assert fields["Depends"] == "passwd, libc6 (>= 2.28)"
    assert fields["Conflicts"] == "etcd, etcd-server, etcd-client"
    assert fields["Version"] == f"{PETCD_VERSION}-1"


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


@pytest.mark.parametrize("is_upgrade", [False, True])
def test_purging_debians_removed_etcd_keeps_the_data(
    package: Path, dpkg: Callable[..., str], tmp_path: Path, is_upgrade: bool
) -> None:
    control, data = tmp_path / "etcd-server/DEBIAN", tmp_path / "var/lib/etcd/default"
    for folder in (control, data):
        folder.mkdir(parents=True, mode=0o755)
    fields = "Package: etcd-server\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n"
    (control / "control").write_text(fields)
    (control / "postrm").write_text(f'#!/bin/sh\n[ "$1" != purge ] || rm -r "{data.parent}"\n')
    (control / "postrm").chmod(0o755)
    subprocess.run(["dpkg-deb", "--build", control.parent], check=True)
    if is_upgrade:
        dpkg("--install", str(package))
    dpkg("--force-conflicts", "--install", f"{control.parent}.deb")
    dpkg("--remove", "etcd-server")
    dpkg("--install", str(package))
    dpkg("--purge", "etcd-server")
    assert data.exists()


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

    assert "python" not in " ".join(asked("--requires"))
    assert asked("--configfiles") == ["/etc/etcd/etcd.conf"]
    packed = {
        name
        for name in asked("--list")
        if not (small.root / name[1:]).is_dir(follow_symlinks=False)
    }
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
