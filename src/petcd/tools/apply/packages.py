"""Compares, checks and installs petcd's .deb or .rpm on a host.

The host's own tools read the package, so the admin machine can have any operating system.
Each host keeps the files of its last two packages, so that a failed upgrade can be rolled back.
"""

import hashlib
import shlex
import threading
from typing import NamedTuple

from petcd.tools import ToolError
from petcd.tools.apply.remote import INSTALL_LOCK
from petcd.tools.apply.scripts import script
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.folder import read
from petcd.tools.cluster_files.systemd_files import PACKAGE_CACHE_DIR

_MAGIC = {"deb": b"!<arch>\ndebian-binary", "rpm": b"\xed\xab\xee\xdb"}
_REMOVE = {"deb": "apt-get remove", "rpm": "dnf remove"}
_ETCD_SERVERS = ("etcd", "etcd-server")


class Comparison(NamedTuple):
    """The installed version, or "", and the package's version.

    Another build of the package's version counts as the earlier version `VERSION.previous`.
    """

    old: str
    new: str
    is_downgrade: bool


def installed_version(login: Login) -> str:
    """Return the version of the host's completely installed petcd package, or ""."""
    return login.run(script("package_version") + "installed_version")


class Package:
    """A package file. The constructor and the methods raise ToolError and OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._content = read(path)
        kinds = [kind for kind, magic in _MAGIC.items() if self._content.startswith(magic)]
        if not kinds:
            raise ToolError(
                f"{path} is neither a .deb nor an .rpm package. To use petcd's .tar.gz, install "
                "it on each host as the manual's page on packages describes, and omit --package"
            )
        self._kind = kinds[0]
        self._digest = hashlib.sha256(self._content).hexdigest()
        self._version = ""
        self._lock = threading.Lock()

    def compare(self, login: Login) -> Comparison:
        """Compare the package with the one that the host has."""
        new = self._identify(login)
        old, _, lower = self._call(login, "compare", new, self._digest).partition(",")
        return Comparison(old, new, lower != old)

    def check(self, login: Login) -> None:
        """Fail if the installation would fail or harm other software. The host is not changed."""
        self._identify(login)
        removals = self._call(login, "check", data=self._content).split()
        if not removals:
            return
        problem = f"{login.host}: installing petcd would remove {', '.join(removals)}"
        if any(name in _ETCD_SERVERS for name in removals):
            raise ToolError(
                f"{problem}, because the host has etcd. Migrate its cluster as the migration "
                "guide describes, or choose a host without etcd"
            )
        command = login.as_typed(f"{_REMOVE[self._kind]} {shlex.join(removals)}")
        raise ToolError(f"{problem}. If the host does not need that, run `{command}` there first")

    def install(self, login: Login) -> None:
        """Install the package, which begins a restart of a running member."""
        self._call(login, "upgrade", self._identify(login), data=self._content)

    def roll_back(self, login: Login, version: str) -> None:
        """Install the host's earlier package `version`, and begin a restart of the member."""
        self._call(login, "roll_back", version)

    def _identify(self, login: Login) -> str:
        """Return the package's version. Only the first call sends the file."""
        with self._lock:
            if not self._version:
                name, _, version = self._call(login, "identify", data=self._content).partition(" ")
                if name != "petcd":
                    raise ToolError(f"{self.path} is the package {name}, not petcd")
                self._version = version
            return self._version

    def _call(self, login: Login, *words: str, data: bytes = b"") -> str:
        """Call a function of package.sh on the host."""
        parts = (
            script("package_version"),
            script(f"package_{self._kind}", unhold=login.as_typed("apt-mark unhold petcd")),
            script(
                "package",
                kind=self._kind,
                size=len(self._content),
                cache=PACKAGE_CACHE_DIR,
                install_lock=INSTALL_LOCK,
            ),
            shlex.join(words),
        )
        return login.run("".join(parts), data)
