"""Makes this process appear as `etcd` in the process list of Linux.

`ps -C`, `pgrep` and `ss -p` read /proc/PID/comm. `netstat -p` reads the first word of
/proc/PID/cmdline, which for a script is the interpreter. The kernel reads that file from the
process's own memory, and Python uses only its copy of the arguments, so they can be overwritten.

Only the entry points of petcd's own processes use this module. An embedded member must leave its
application's name alone.

Source: proc(5).
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

NAME: Final = "etcd"
_PROCESS: Final = Path("/proc/self")
_ARG_START: Final = 45  # The position in /proc/self/stat, counted from the field after the name.


def show_as_etcd(program: str, arguments: Sequence[str]) -> None:
    """Rename this process, if the system permits it. A `program` named etcd keeps its path."""
    shown = program if os.path.basename(program) == NAME else NAME
    with suppress(OSError):
        (_PROCESS / "comm").write_text(NAME)
    with suppress(OSError, ValueError, IndexError):
        _replace_command_line(b"".join(os.fsencode(word) + b"\0" for word in (shown, *arguments)))


def _replace_command_line(new: bytes) -> None:
    old = (_PROCESS / "cmdline").read_bytes()
    address = int((_PROCESS / "stat").read_bytes().rpartition(b")")[2].split()[_ARG_START])
    with open(_PROCESS / "mem", "r+b", buffering=0) as memory:
        # An emulator or a sandbox may report an address that does not hold the arguments.
        if len(new) <= len(old) and os.pread(memory.fileno(), len(old), address) == old:
            os.pwrite(memory.fileno(), new.ljust(len(old), b"\0"), address)
