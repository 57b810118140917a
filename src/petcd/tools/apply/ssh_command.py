"""The command line that runs a script as root from any login shell, and the parser of its output.

sshd passes the command line to the user's shell. POSIX shells, fish and csh agree only on single
quotes around text without a quote, a newline, a `!` or a backslash. Those characters travel as
octal escapes, which `sh` decodes. Each line is one word, because csh limits a word's size.

Markers separate the script's output from that of the login, and show how far a failed login got.
"""

import re
from collections.abc import Iterator
from typing import IO

_LOGGED_IN = "petcd-logged-in-as"
_BEGIN = "petcd-output-begins"
_AS_ROOT = (
    f'user=$(id -u); echo {_LOGGED_IN} "$user"; echo {_LOGGED_IN} >&2; '
    'script=$(printf "%b\\n" "$@"); '
    'if [ "$user" = 0 ]; then exec bash -c "$script"; fi; exec sudo -n bash -c "$script"'
)
_PREAMBLE = (
    f"set -e; cd /; PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; echo {_BEGIN}; echo {_BEGIN} >&2\n"
)
_UNSAFE = re.compile(r"['!\\\x00-\x1f]")


def command_line(script: str) -> str:
    """Return the remote command that runs a Bash script as root, with `set -e`."""
    lines = (_PREAMBLE + script).split("\n")
    escaped = [_UNSAFE.sub(lambda found: f"\\0{ord(found[0]):03o}", line) for line in lines]
    return "sh -c " + " ".join(f"'{word}'" for word in (_AS_ROOT, "sh", *escaped))


class Output:
    """The standard output of a `command_line`.

    Attributes:
        greeting: What the login shell, or a forced command, has printed.
        user_id: The login's user ID, or None if the command line has not run.
        has_begun: Whether the script has started as root.
    """

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream
        self.greeting: list[str] = []
        self.user_id: int | None = None
        self.has_begun = False

    def lines(self) -> Iterator[str]:
        """Yield the script's lines as they arrive."""
        for raw in self._stream:
            line = raw.decode(errors="replace").rstrip("\r\n")
            if self.has_begun:
                yield line
            elif line.endswith(_BEGIN):
                self.has_begun = True
            elif found := re.search(rf"{_LOGGED_IN} (\d+)$", line):
                self.user_id = int(found[1])
            else:
                self.greeting.append(line)

    def explanation(self, stderr: bytes) -> str:
        """Return the messages of the last stage that began: the login, sudo or the script."""
        errors = stderr.decode(errors="replace").replace("\r\n", "\n")
        if self.user_id is None:
            return "\n".join([*self.greeting, errors]).strip()
        marker = _BEGIN if self.has_begun else _LOGGED_IN
        return errors.split(f"{marker}\n", 1)[-1].strip()
