"""Replaces a destination file with newly rendered content.

```
compare -> write a temporary file next to it -> check_cmd -> rename
```

The rename is atomic, so a reader sees either the old file or the new file. If the check fails, the
old file is kept. The `reloads` module decides when `reload_cmd` runs.

If the owner or the group cannot be set, the file is still written, with a warning. It then loses
its setuid or setgid bit, which would otherwise apply to another account.
"""

import difflib
import errno
import os
import stat
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from petcd.base.process_trees import kill_tree
from petcd.storage.files import sync_directory
from petcd.tools.config_render.resources import BadResource, Resource
from petcd.tools.go_template.execution import Template
from petcd.tools.go_template.values import Source, TemplateError

OUTPUT_BYTES_MAX: Final = 10_000
"""How much of a failed command's output is shown."""
MODE: Final = 0o644
"""The permissions of a newly created destination file, if the template resource does not set
`mode`."""
NOT_ALLOWED: Final = (errno.EPERM, errno.EACCES, errno.EINVAL, errno.ENOTSUP)
"""The errors of `chown` and `chmod` that produce a warning instead of failing the update. EINVAL
means that the user or group ID is not mapped in the process's user namespace."""


class Staged:
    """A pending update of one destination file: the newly rendered content, and the current state
    of the file that it will replace."""

    def __init__(self, resource: Resource, text: str) -> None:
        """Read the destination file, if it exists. Raises BadResource."""
        self._resource = resource
        self._path = resource.dest
        self._old: bytes | None = None
        self._status: os.stat_result | None = None
        try:
            self._new = text.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError:
            raise BadResource(f"{resource.template} outputs an unpaired surrogate") from None
        try:
            if not stat.S_ISREG(os.stat(self._path).st_mode):  # such as /dev/null or a pipe
                raise BadResource(f"{resource.dest} was not replaced: it is not a regular file")
            with open(self._path, "rb") as file:
                self._old, self._status = file.read(), os.fstat(file.fileno())
        except FileNotFoundError:
            pass
        except OSError as error:
            raise _failed(resource.dest, error) from None

    @property
    def is_new(self) -> bool:
        """Whether the destination is missing, or differs in content, mode or ownership."""
        if self._status is None:
            return True
        return self._new != self._old or self._wanted_permissions() != _permissions(self._status)

    def _wanted_permissions(self) -> tuple[int, int, int]:
        """Return the mode, user ID and group ID that the destination should have."""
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
        """Return the pending change in the format of `diff -u`."""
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

    def install(self, warn: Callable[[str], None]) -> bool:
        """Validate the new content with `check_cmd` and replace the file. Raises BadResource.

        Returns whether the destination changed. As in confd, a failure to set the file's owner does
        not stop the update; `warn` reports the failure. If the old file differs from the wanted
        file only in an owner that cannot be set, the old file is left alone and the result is
        False.
        """
        directory, name = os.path.split(self._path)
        try:
            handle, path = tempfile.mkstemp(prefix=f".{name}.", dir=directory or ".")
        except OSError as error:
            raise _failed(directory or ".", error) from None
        try:
            with os.fdopen(handle, "wb") as file:
                self._write(file.fileno(), warn)
                staged = _permissions(os.fstat(file.fileno()))
            if self._status and (self._new, staged) == (self._old, _permissions(self._status)):
                return False
            self._check(path)
            return self._replace(path, warn)
        except OSError as error:
            raise _failed(self._resource.dest, error) from None
        finally:
            with suppress(FileNotFoundError):
                os.unlink(path)

    def restore(self, warn: Callable[[str], None]) -> None:
        """Undo `install`: restore the old content, mode and ownership. Raises BadResource."""
        if self._old is None or self._status is None:
            try:
                os.unlink(self._path)
            except FileNotFoundError:
                pass
            except OSError as error:
                raise _failed(self._resource.dest, error) from None
            return
        mode, uid, gid = _permissions(self._status)
        before = replace(self._resource, mode=mode, uid=uid, gid=gid, check_cmd="")
        Staged(before, self._old.decode("utf-8", "surrogateescape")).install(warn)

    def _write(self, handle: int, warn: Callable[[str], None]) -> None:
        rest = memoryview(self._new)
        while rest:
            rest = rest[os.write(handle, rest) :]
        self._set_permissions(handle, warn)
        os.fsync(handle)

    def _set_permissions(self, handle: int, warn: Callable[[str], None]) -> None:
        mode, uid, gid = self._wanted_permissions()
        status = os.fstat(handle)
        # Set the group and the owner in separate calls, because an unprivileged user may be allowed
        # to change a file's group but not its owner.
        if gid != status.st_gid and not self._tried(
            f"group to {gid}", lambda: os.fchown(handle, -1, gid), warn
        ):
            mode &= ~stat.S_ISGID
        if uid != status.st_uid and not self._tried(
            f"owner to {uid}", lambda: os.fchown(handle, uid, -1), warn
        ):
            mode &= ~stat.S_ISUID
        if mode != stat.S_IMODE(os.fstat(handle).st_mode):
            self._tried(f"mode to {mode:04o}", lambda: os.fchmod(handle, mode), warn)

    def _tried(self, what: str, change: Callable[[], None], warn: Callable[[str], None]) -> bool:
        """Call `change`, which sets the file attribute named `what`, and return whether it
        succeeded.

        If the process lacks the permission or the file system does not support the change, call
        `warn` and return False.
        """
        try:
            change()
        except OSError as error:
            if error.errno not in NOT_ALLOWED:
                raise
            warn(str(_failed(f"{self._resource.dest}: cannot set the {what}", error)))
            return False
        return True

    def _check(self, path: str) -> None:
        if self._resource.check_cmd:
            command = expanded(self._resource, "check_cmd", path)
            run(command, f"{self._resource.dest} was not replaced: check_cmd failed", is_check=True)

    def _replace(self, path: str, warn: Callable[[str], None]) -> bool:
        """Move the staged file into place. Returns whether the destination changed."""
        try:
            os.replace(path, self._path)
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            # A bind-mounted file cannot be renamed over, so write it in place.
            with open(self._path, "r+b" if self._new == self._old else "wb") as file:
                self._write(file.fileno(), warn)
                after = _permissions(os.fstat(file.fileno()))
            return not self._status or (self._new, after) != (self._old, _permissions(self._status))
        sync_directory(os.path.dirname(self._path))
        return True


def _permissions(status: os.stat_result) -> tuple[int, int, int]:
    return stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid


def expanded(resource: Resource, field: str, src: str) -> str:
    """Return the command in `field`, with `{{.src}}` and `{{.dest}}` replaced. Raises BadResource.

    Any other name is an error, because the command would get the text `<no value>`.
    """
    source = Source(f"{resource.path}: {field}", text=getattr(resource, field))
    advice = 'write a literal {{ as {{"{{"}}'
    try:
        command = Template(source, {}).execute({"src": src, "dest": resource.dest})
    except TemplateError as error:
        raise BadResource(f"{error}; {advice}") from None
    if "<no value>" in command:
        raise BadResource(f"{source.name} can use only {{{{.src}}}} and {{{{.dest}}}}; {advice}")
    return command


def run(command: str, complaint: str, *, is_check: bool = False) -> None:
    """Run a shell command.

    If the command fails, raise BadResource with a message that starts with `complaint` and ends
    with the command's output.

    An interrupt kills the shell and, if `is_check`, its descendants. The descendants of a reload
    command keep running, because they may be restarting the application, or be the application.
    """
    try:
        code, printed = _run_shell(command, is_check)
    except OSError as error:  # no memory for the process, or no disk space for its output
        raise _failed(f"{complaint}: {command}", error) from None
    if code:
        how = f"exit code {code}" if code > 0 else "killed by a signal"
        raise BadResource(f"{complaint}: {command} ({how})" + (f"\n{printed}" if printed else ""))


def _run_shell(command: str, is_check: bool) -> tuple[int, str]:
    """Run a shell command and return its exit code and output. Raises OSError."""
    # Collect the output in a file. A daemon started by the command would keep a pipe open, so
    # reading the pipe would never finish.
    with tempfile.TemporaryFile() as output:
        with subprocess.Popen(
            ["/bin/sh", "-c", command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        ) as process:
            try:
                process.wait()
            except BaseException:
                if is_check and process.poll() is None:
                    kill_tree(process.pid)
                process.kill()
                raise
        output.seek(0)
        printed = output.read(OUTPUT_BYTES_MAX).decode("utf-8", "replace").strip()
    return process.returncode, printed


def _failed(path: str, error: OSError) -> BadResource:
    return BadResource(f"{path}: {(error.strerror or str(error)).lower()}")
