"""Builds the package for Debian and its derivatives. Source: deb-control(5), the Debian Policy."""

import hashlib
import os
import shutil
import textwrap
from pathlib import Path

from devtools.packaging import scripts
from devtools.packaging.steps import run
from devtools.packaging.tree import DESCRIPTION, RELEASE, SETTINGS, SUMMARY, ZSH, Contents, settle
from petcd.version import ETCD_VERSION

OTHER_ETCDS = ("etcd", "etcd-server", "etcd-client")
LEVEL = 2  # a third of the time, a tenth more bytes
ZSH_OF_DEBIAN = "usr/share/zsh/vendor-completions"


def control(contents: Contents, installed_kib: int) -> str:
    """What dpkg and apt know of the package."""
    return f"""\
Package: petcd
Version: {contents.version}-{RELEASE}
Architecture: {contents.architecture}
Maintainer: the petcd project
Section: net
Priority: optional
Installed-Size: {installed_kib}
Depends: passwd, libc6 (>= {contents.glibc})
Provides: {", ".join(f"{name} (= {ETCD_VERSION})" for name in OTHER_ETCDS)}
Conflicts: {", ".join(OTHER_ETCDS)}
Description: {SUMMARY}
{textwrap.indent(textwrap.fill(DESCRIPTION, 79), " ")}
"""


def build(contents: Contents, into: Path, date: int, compression: str = "xz") -> Path:
    """Packs a copy of the tree, whose files are links to its own. Raises Failed."""
    root = contents.root.with_name("deb")
    shutil.copytree(contents.root, root, symlinks=True, copy_function=os.link)
    (root / ZSH).rename(root / ZSH_OF_DEBIAN)
    template = root / scripts.TEMPLATE_FILE.lstrip("/")
    template.parent.mkdir()
    (root / SETTINGS.lstrip("/")).rename(template)
    files = sorted(path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    sums = [f"{hashlib.md5(p.read_bytes()).hexdigest()}  {p.relative_to(root)}\n" for p in files]
    kib = sum(-(-path.stat().st_size // 1024) for path in files)
    described = root / "DEBIAN"
    described.mkdir()
    (described / "control").write_text(control(contents, kib))
    (described / "md5sums").write_text("".join(sums))
    for name, script in scripts.DEB.items():
        (described / name).write_text(f"#!/bin/sh\nset -e\n{script}\n")
        (described / name).chmod(0o755)
    settle(root, date)
    package = into / f"petcd_{contents.version}-{RELEASE}_{contents.architecture}.deb"
    options = ["--root-owner-group", f"-Z{compression}", f"-z{LEVEL}"]
    run("dpkg-deb", *options, "--build", root, package, variables={"SOURCE_DATE_EPOCH": str(date)})
    return package
