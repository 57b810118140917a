"""Builds the .tar.gz, which has the commands in its top directory, as etcd's releases do."""

import os
import shutil
from pathlib import Path

from devtools.packaging import bundle
from devtools.packaging.runtime import HOME
from devtools.packaging.steps import run
from devtools.packaging.tree import Contents, settle


def build(contents: Contents, into: Path, date: int, level: int = 6) -> Path:
    """Returns the archive, with the gzip compression `level`. Raises Failed."""
    name = f"petcd-{contents.version.replace('~', '')}-linux-{contents.architecture}"
    top = contents.root.with_name(name)
    shutil.copytree(contents.root / HOME, top, symlinks=True, copy_function=os.link)
    shutil.rmtree(top / "ssl")  # OpenSSL reads these links only in /usr/lib/petcd.
    for command in bundle.commands(top):
        (top / command).symlink_to(f"bin/{command}")
    for text in (bundle.metadata(top) / "licenses").iterdir():
        shutil.copy(text, top)
    settle(top, date)
    archive = into / f"{name}.tar.gz"
    run(
        *("tar", "--create", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"),
        *(f"--use-compress-program=gzip -n{level}", f"--file={archive}", "-C", top.parent, name),
    )
    return archive
