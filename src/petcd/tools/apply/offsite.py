"""Downloads the off-site copy (`backup-remote`) to a host, for `petcd apply --recover`.

The download is then one more backup that `recover.choice` compares with the other copies. The host
needs rclone, but no petcd. A repeated download transfers only the missing files.
"""

import hashlib
import shlex
from collections.abc import Callable, Iterable

from petcd.storage.backup.names import BackupFile, is_covered, parse_name
from petcd.storage.backup.remote_copy import ALIAS, CONFIG_FILE, alias_variables
from petcd.tools import ToolError
from petcd.tools.apply.scripts import script
from petcd.tools.apply.site import Site
from petcd.tools.apply.ssh import Login

DOWNLOADS_DIR = "/var/cache/petcd-offsite"
_TIMEOUT_S = 24 * 3600.0
"""rclone ends a transfer that stalls, so this limit only has to cover a slow link."""


def download(site: Site, report: Callable[[str], None]) -> str:
    """Return the copy's directory on one member's host, or "" without a destination.

    Raises ToolError if the destination cannot be read, because it may have the most recent data.
    """
    for member in site.members:
        backup = site.configs[member].backup
        if backup and backup.remote:
            try:
                return _download(site.login(member), backup.remote, report)
            except ToolError as error:
                raise ToolError(
                    f"{str(error).replace(backup.remote, ALIAS)}\n"
                    f"The off-site copy may be the most recent, but {member.host} cannot download "
                    "it. Install rclone there, and check the setting backup-remote and "
                    f"{CONFIG_FILE}. To recover only from the hosts' own data and backups, pass "
                    f"--backup-dir {backup.directory}. Nothing was changed."
                ) from None
    return ""


def _download(login: Login, destination: str, report: Callable[[str], None]) -> str:
    # Files from different destinations must not mix.
    directory = f"{DOWNLOADS_DIR}/{hashlib.sha256(destination.encode()).hexdigest()[:8]}"
    listing = _rclone(login, destination, ["lsf", "--recursive", "--max-depth=2", ALIAS])
    paths = needed_files(listing.splitlines())
    if not paths:
        raise ToolError("the destination has no backup files")
    report(f"downloading the off-site copy ({len(paths)} files) to {directory} on {login.host}")
    words = ["copy", "--size-only", "--multi-thread-streams=0", "--files-from-raw=-"]
    _rclone(login, destination, [*words, ALIAS, directory], paths)
    report("delete that directory after the recovery")
    return directory


def needed_files(paths: Iterable[str]) -> list[str]:
    """Return the backup's files and markers, without the segments that a merged segment contains.

    The destination keeps those parts, and they are almost all of its files.
    """
    needed: list[str] = []
    segments: list[tuple[str, BackupFile]] = []
    for path in paths:
        timeline, _, name = path.partition("/")
        if (file := parse_name(name)) and not file.is_snapshot:
            segments.append((timeline, file))
        elif file or parse_name(name.rpartition(".")[0]):
            needed.append(path)
    # Among the segments of a run that have the same start, the longest comes first.
    segments.sort(key=lambda each: each[1].end, reverse=True)
    segments.sort(key=lambda each: each[1].start)
    last: dict[tuple[str, str, bool], BackupFile] = {}
    for timeline, file in segments:
        run = timeline, file.run, file.fills_gap
        if file.is_format_1 or run not in last or not is_covered(file, by=last[run]):
            last[run] = file
            needed.append(f"{timeline}/{file.name}")
    return needed


def _rclone(login: Login, destination: str, words: list[str], lines: Iterable[str] = ()) -> str:
    assignments = [f"{name}={value}" for name, value in alias_variables(destination).items()]
    data = "".join(f"{line}\n" for line in (*assignments, "", *lines)).encode()
    command = script("rclone", arguments=shlex.join(words), config_file=CONFIG_FILE)
    return login.run(command, data, timeout_s=_TIMEOUT_S)
