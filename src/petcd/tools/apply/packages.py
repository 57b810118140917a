"""Compares and installs petcd's .deb or .rpm on a host.

The host's own tools read the package, so the admin machine can have any operating system.
"""

from typing import NamedTuple

from petcd.tools import ToolError
from petcd.tools.apply.remote import INSTALL_LOCK
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.folder import read


class _Format(NamedTuple):
    """`query` sets $name and $new from $file, and $old if a version is completely installed."""

    magic: bytes
    query: str
    install: str


_FORMATS = {
    "deb": _Format(
        b"!<arch>\ndebian-binary",
        """dpkg-deb --fsys-tarfile "$file" >/dev/null
name=$(dpkg-deb -f "$file" Package) new=$(dpkg-deb -f "$file" Version)
old=$(dpkg-query -Wf '${db:Status-Status} ${Version}' petcd | sed -n 's/^installed //p')""",
        """export DEBIAN_FRONTEND=noninteractive
dpkg --configure -a || true  # completes an installation that a power cut has interrupted
apt-get install -y --reinstall --allow-downgrades -o DPkg::Lock::Timeout=120 "$file" """,
    ),
    "rpm": _Format(
        b"\xed\xab\xee\xdb",
        """name=$(rpm -qp --qf '%{NAME}' "$file") new=$(rpm -qp --qf '%{VERSION}-%{RELEASE}' "$file")
old=$(rpm -q --qf '%{VERSION}-%{RELEASE}' petcd) || old=""",
        'dnf install -y --allowerasing "$file"',
    ),
}
_COMPARE = """first=$(printf '%s\\n' "$old" "$new" | sort -V | head -1)
echo "$name,$old,$new,$first" """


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
        self._receive = f"""work=$(mktemp -d /var/tmp/petcd-package.XXXXXX)
trap 'rm -rf "$work"' EXIT
file=$work/petcd.{kinds[0]}
cat >"$file"
[ "$(wc -c <"$file")" = {len(self._content)} ]
"""

    def compare(self, login: Login) -> Comparison:
        """Compare the package with the one that the host has."""
        output = login.run(f"{self._receive}{self._format.query}\n{_COMPARE}", self._content)
        name, old, new, lower = output.split(",")
        if name != "petcd":
            raise ToolError(f"{self.path} is the package {name}, not petcd")
        return Comparison(old, new, lower != old)

    def install(self, login: Login) -> None:
        """Install the package, which begins a restart of a running member.

        The package manager writes to a file, so a lost connection does not interrupt it.
        """
        script = f"""umask 077; exec 9>>{INSTALL_LOCK}; flock 9; umask 022
({self._format.install}) >"$work/log" 2>&1 9>&- || {{ tail -n 12 "$work/log" >&2; exit 1; }}"""
        login.run(self._receive + script, self._content)
