"""Compares and installs petcd's .deb or .rpm on a host.

The host's own tools read the package, so the admin machine can have any operating system.
"""

import shlex
import threading
from typing import NamedTuple

from petcd.tools import ToolError
from petcd.tools.apply.remote import INSTALL_LOCK
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.folder import read


class _Format(NamedTuple):
    """Scripts that identify $file, print a completely installed version, and install $file."""

    magic: bytes
    identify: str
    query: str
    install: str


_FORMATS = {
    "deb": _Format(
        b"!<arch>\ndebian-binary",
        """dpkg-deb --fsys-tarfile "$file" >/dev/null
dpkg-deb --show --showformat '${Package} ${Version}' "$file" """,
        "dpkg-query -Wf '${db:Status-Status} ${Version}' petcd | sed -n 's/^installed //p'",
        """export DEBIAN_FRONTEND=noninteractive
dpkg --configure -a || true  # completes an installation that a power cut has interrupted
apt-get install -y --reinstall --allow-downgrades -o DPkg::Lock::Timeout=120 "$file" """,
    ),
    "rpm": _Format(
        b"\xed\xab\xee\xdb",
        """rpm -qp --qf '%{NAME} %{VERSION}-%{RELEASE}' "$file" """,
        "! rpm -q --quiet petcd || rpm -q --qf '%{VERSION}-%{RELEASE}' petcd",
        'dnf install -y --allowerasing "$file"',
    ),
}
_COMPARE = """echo "$old,$(printf '%s\\n' "$old" "$new" | sort -V | head -1)" """


class Comparison(NamedTuple):
    """The installed version, or "", and the package's version."""

    old: str
    new: str
    is_downgrade: bool


class Package:
    """A package file. The constructor and the methods raise ToolError and OSError."""

    def __init__(self, path: str) -> None:
        self.path, self._content = path, read(path)
        kinds = [kind for kind, each in _FORMATS.items() if self._content.startswith(each.magic)]
        if not kinds:
            raise ToolError(f"{path} is neither a .deb nor an .rpm package")
        self._format = _FORMATS[kinds[0]]
        self._version, self._lock = "", threading.Lock()
        self._receive = f"""work=$(mktemp -d /var/tmp/petcd-package.XXXXXX)
trap 'rm -rf "$work"' EXIT
file=$work/petcd.{kinds[0]}
cat >"$file"
[ "$(wc -c <"$file")" = {len(self._content)} ]
"""

    def compare(self, login: Login) -> Comparison:
        """Compare the package with the one that the host has."""
        new = self._identify(login)
        script = f"new={shlex.quote(new)}; old=$({self._format.query})\n{_COMPARE}"
        old, _, lower = login.run(script).partition(",")
        return Comparison(old, new, lower != old)

    def _identify(self, login: Login) -> str:
        """Return the package's version. Only the first call sends the file."""
        with self._lock:
            if not self._version:
                output = login.run(self._receive + self._format.identify, self._content)
                name, _, version = output.partition(" ")
                if name != "petcd":
                    raise ToolError(f"{self.path} is the package {name}, not petcd")
                self._version = version
            return self._version

    def install(self, login: Login) -> None:
        """Install the package, which begins a restart of a running member.

        The package manager writes to a file, so a lost connection does not interrupt it.
        """
        script = f"""umask 077; exec 9>>{INSTALL_LOCK}; flock 9; umask 022
({self._format.install}) >"$work/log" 2>&1 9>&- || {{ tail -n 12 "$work/log" >&2; exit 1; }}"""
        login.run(self._receive + script, self._content)
