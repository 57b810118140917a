"""Builds the file tree that a package installs, in a staging directory that represents /.

```
usr/lib/petcd/                   Python, petcd and its dependencies (bundle.py)
usr/bin/                         petcd's commands
usr/lib/systemd/system/          the systemd unit, as `petcd render` writes it
etc/etcd/etcd.conf               a single-member configuration, as `petcd render` writes it;
                                 the .deb has it as a template (scripts.py)
usr/share/                       man pages, completion for bash, zsh and fish, the licence, NOTICE
```
"""

import gzip
import os
import platform
import re
from dataclasses import dataclass
from pathlib import Path

from packaging.utils import parse_wheel_filename

from devtools.packaging import bundle
from devtools.packaging.man_pages import pages
from devtools.packaging.runtime import HOME
from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.framework.completion import SHELLS
from petcd.cli.utl.table import ROOT as ETCDUTL
from petcd.tools.cluster_files.addresses import MemberAddress
from petcd.tools.cluster_files.systemd_files import (
    CONFIG_FILE,
    STATE_DIR,
    environment_file,
    unit,
)

SETTINGS = CONFIG_FILE
SUMMARY = "etcd in Python: a strongly consistent key-value store"
DESCRIPTION = (
    "petcd works with etcd's clients and tools, and includes its own etcd, etcdctl and etcdutl."
)
RELEASE = "1"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
ZSH = Path("usr/share/zsh/site-functions")
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/{}",
    "zsh": f"{ZSH}/_{{}}",
    "fish": "usr/share/fish/vendor_completions.d/{}.fish",
}


@dataclass(frozen=True, slots=True)
class Contents:
    """A folder that is ready to be packed, and what its package says of it."""

    root: Path
    version: str
    machine: str
    glibc: str

    @property
    def architecture(self) -> str:
        """The name that Debian and etcd's releases use for `machine`."""
        return ARCHITECTURES.get(self.machine, self.machine)


def make(root: Path, wheel: Path) -> Contents:
    """Everything below `root`, which must not exist. Raises Failed and DevError."""
    bundle.make(root / HOME, wheel)
    # Not links: SELinux labels the target in /usr/lib as a library, and a service that starts from
    # such a file stays in systemd's own domain.
    (root / "usr/bin").mkdir()
    bundle.write_commands(root / HOME, root / "usr/bin", f"#!/{HOME}/bin/python -I\n")
    _write(root / "usr/lib/systemd/system/etcd.service", unit("/usr/bin/etcd"))
    alone = MemberAddress("default", "localhost")
    settings = environment_file(alone, [alone], f"{STATE_DIR}default.etcd", "etcd-cluster")
    _write(root / SETTINGS.lstrip("/"), settings)
    _write_for_people(root)
    glibc = f"2.{bundle.glibc_minor(root / HOME)}"
    return Contents(root, version_of(wheel), platform.machine(), glibc)


def version_of(wheel: Path) -> str:
    """As dpkg and rpm compare them: 1.0~rc1 is older than 1.0."""
    return re.sub(r"\.?(a|b|rc|dev)(?=\d)", r"~\1", str(parse_wheel_filename(wheel.name)[1]))


def _write_for_people(root: Path) -> None:
    for name, text in pages().items():
        compressed = gzip.compress(text.encode(), mtime=0)
        _write(root / f"usr/share/man/man1/{name}.1.gz", compressed)
    for shell, place in COMPLETIONS.items():
        for group in (ETCDCTL, ETCDUTL):
            _write(root / place.format(group.name), SHELLS[shell](group.name, group) + "\n")
    texts = bundle.metadata(root / HOME) / "licenses"
    others = f"\nFor the other software in this package, see /{HOME}/licenses/README.\n"
    _write(root / "usr/share/doc/petcd/copyright", (texts / "LICENSE").read_text() + others)
    _write(root / "usr/share/doc/petcd/NOTICE", (texts / "NOTICE").read_text())


def _write(path: Path, content: str | bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)


def settle(root: Path, date: int) -> None:
    """Who made the tree, when, and with which umask is not seen in it."""
    for path in [root, *root.rglob("*")]:
        if not path.is_symlink():
            path.chmod(0o755 if path.is_dir() or path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (date, date), follow_symlinks=False)
