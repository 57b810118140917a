"""Builds the package for Fedora, Red Hat and derivatives. Source: rpm's manual, rpm-spec(5)."""

from pathlib import Path

from devtools.packaging import scripts
from devtools.packaging.runtime import HOME
from devtools.packaging.steps import run
from devtools.packaging.tree import DESCRIPTION, RELEASE, SETTINGS, SUMMARY, Contents, settle
from petcd.tools.cluster_files.systemd_files import CONFIG_MODE
from petcd.version import ETCD_VERSION

# rpmbuild would look for what files need, strip them and compile bytecode: all that is done.
DEFINITIONS = {
    "__os_install_post": "%{nil}",
    "_build_id_links": "none",
    "_buildhost": "localhost",
    "clamp_mtime_to_source_date_epoch": "1",
    "debug_package": "%{nil}",
    "use_source_date_epoch_as_buildtime": "1",
}


def spec(contents: Contents) -> str:
    """How rpmbuild makes the package of the tree."""
    lines = [
        "Name: petcd",
        f"Version: {contents.version}",
        f"Release: {RELEASE}",
        f"Summary: {SUMMARY}",
        "License: Apache-2.0",
        "AutoReqProv: no",
        f"Requires: /usr/sbin/useradd, libc.so.6(GLIBC_{contents.glibc})(64bit)",
        f"Provides: etcd = {ETCD_VERSION}",
        "Conflicts: etcd",
        f"%description\n{DESCRIPTION}",
        f'%install\ncp -a "{contents.root}/." "%{{buildroot}}"',
        *(f"%{name}\n{script}" for name, script in scripts.RPM.items()),
        "%files\n%defattr(-,root,root)",
        *listed(contents.root),
    ]
    return "\n".join([*lines, ""])


def listed(root: Path) -> list[str]:
    """Every file, and the folders that belong to this package alone."""
    lines = [f"/{HOME}", "%dir /etc/etcd", "%dir /usr/share/doc/petcd"]
    for path in sorted(root.rglob("*")):
        name = path.relative_to(root)
        if not name.is_relative_to(HOME) and (path.is_symlink() or not path.is_dir()):
            lines.append(f"%config(noreplace) {SETTINGS}" if f"/{name}" == SETTINGS else f"/{name}")
    return lines


def build(contents: Contents, into: Path, date: int, payload: str = "w2.xzdio") -> Path:
    """Raises Failed."""
    work = contents.root.with_name("rpm")
    work.mkdir()
    settle(contents.root, date)
    (contents.root / SETTINGS.lstrip("/")).chmod(CONFIG_MODE)
    (work / "petcd.spec").write_text(spec(contents))
    package = into / f"petcd-{contents.version}-{RELEASE}.{contents.machine}.rpm"
    folders = {
        "_topdir": str(work),
        "_rpmdir": str(into),
        "_rpmfilename": package.name,
        "_binary_payload": payload,
    }
    command = ["rpmbuild", "-bb", str(work / "petcd.spec")]
    for name, value in {**DEFINITIONS, **folders}.items():
        command += ["--define", f"{name} {value}"]
    run(*command, variables={"SOURCE_DATE_EPOCH": str(date)})
    return package
