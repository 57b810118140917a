"""A new text on its way to the file it is for.

```
compare with the file -> write beside it -> check_cmd -> rename over it -> reload_cmd
```

A reader sees the old file or the new one, whole. When the check fails the old one stays. When the
reload fails it is tried again the next time, although the file is up to date by then.
"""

from __future__ import annotations

import difflib
import errno
import os
import stat
import subprocess
import tempfile
from contextlib import suppress
from typing import Final

from petcd.config_render.resources import BadResource, Resource
from petcd.go_template.execution import Template
from petcd.go_template.values import Source, TemplateError
from petcd.storage.files import sync_directory

OUTPUT_BYTES_MAX: Final = 10_000
"""Of a failed command, to show."""
MODE: Final = 0o644
"""Of a new file whose resource names none."""


class Staged:
    """The text of one resource, beside what its file holds."""

    def __init__(self, resource: Resource, text: str) -> None:
        """Raises BadResource."""
        self._resource = resource
        self._old: bytes | None = None
        self._status: os.stat_result | None = None
        try:
            self._new = text.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError:
            raise BadResource(f"{resource.template} writes half a surrogate pair") from None
        try:
            if not stat.S_ISREG(os.stat(resource.dest).st_mode):  # /dev/null, a pipe
                raise BadResource(f"{resource.dest} stays as it is: it is not a regular file")
            with open(resource.dest, "rb") as file:
                self._old, self._status = file.read(), os.fstat(file.fileno())
        except FileNotFoundError:
            pass
        except OSError as error:
            raise _failed(resource.dest, error) from None

    @property
    def is_new(self) -> bool:
        """Whether the file has another text, mode or owner, or is not there."""
        if self._status is None:
            return True
        return self._new != self._old or self._rights() != (
            self._status.st_mode & 0o7777,
            self._status.st_uid,
            self._status.st_gid,
        )

    def _rights(self) -> tuple[int, int, int]:
        """Mode, owner and group that the file is to have."""
        resource, status = self._resource, self._status
        mode = status.st_mode & 0o7777 if status else MODE
        uid = status.st_uid if status else os.geteuid()
        gid = status.st_gid if status else os.getegid()
        return (
            mode if resource.mode is None else resource.mode,
            uid if resource.uid is None else resource.uid,
            gid if resource.gid is None else resource.gid,
        )

    def difference(self) -> str:
        """What would change, as `diff -u` shows it."""
        dest = self._resource.dest
        old, new = (
            (each or b"").decode("utf-8", "surrogateescape").splitlines(keepends=True)
            for each in (self._old, self._new)
        )
        before = "/dev/null" if self._old is None else dest
        lines = difflib.unified_diff(old, new, before, dest)
        return "".join(
            [
                each if each.endswith("\n") else each + "\n\\ No newline at end of file\n"
                for each in lines
            ]
        )

    def install(self) -> None:
        """Check the new text and put it in place. Raises BadResource."""
        dest = self._resource.dest
        folder, name = os.path.split(dest)
        try:
            handle, path = tempfile.mkstemp(prefix=f".{name}.", dir=folder or ".")
        except OSError as error:
            raise _failed(folder or ".", error) from None
        try:
            with os.fdopen(handle, "wb") as file:
                self._write(file.fileno())
            self._check(path)
            self._replace(path)
        except OSError as error:
            raise _failed(dest, error) from None
        finally:
            with suppress(FileNotFoundError):
                os.unlink(path)

    def _write(self, handle: int) -> None:
        mode, uid, gid = self._rights()
        rest = memoryview(self._new)
        while rest:
            rest = rest[os.write(handle, rest) :]
        status = os.fstat(handle)
        if (uid, gid) != (status.st_uid, status.st_gid):
            os.fchown(handle, uid, gid)
        os.fchmod(handle, mode)
        os.fsync(handle)

    def _check(self, path: str) -> None:
        command = self._resource.check_cmd
        if command:
            try:
                source = Source(f"{self._resource.path}: check_cmd", text=command)
                command = Template(source, {}).execute({"src": path})
            except TemplateError as error:
                raise BadResource(str(error)) from None
            run(command, f"{self._resource.dest} stays as it is: the check failed")

    def _replace(self, path: str) -> None:
        dest = self._resource.dest
        try:
            os.replace(path, dest)
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            with open(dest, "wb") as file:  # a file that is mounted there can only be written
                self._write(file.fileno())
            return
        sync_directory(os.path.dirname(dest))


def run(command: str, complaint: str) -> None:
    """Run a shell's command and wait. Raises BadResource with the complaint and what it printed."""
    try:
        code, said = _ended(command)
    except OSError as error:  # no memory for a process, no room for its output
        raise _failed(f"{complaint}: {command}", error) from None
    if code:
        how = f"exit code {code}" if code > 0 else "killed by a signal"
        raise BadResource(f"{complaint}: {command} ({how})" + (f"\n{said}" if said else ""))


def _ended(command: str) -> tuple[int, str]:
    """Exit code and output of a shell's command. Raises OSError."""
    with tempfile.TemporaryFile() as output:  # a pipe would stay open in services it has started
        done = subprocess.run(
            ["/bin/sh", "-c", command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        )
        output.seek(0)
        said = output.read(OUTPUT_BYTES_MAX).decode("utf-8", "replace").strip()
    return done.returncode, said


def _failed(path: str, error: OSError) -> BadResource:
    return BadResource(f"{path}: {(error.strerror or str(error)).lower()}")
