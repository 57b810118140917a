"""`cluster.json`, which records what the cluster of a `petcd init` directory is, and its history.

The description lists the members, so a missing file is an error, and never means that a member has
left. Only a directory from before 0.6.0 gets its description from its files, once. Each change of
the members' files, also by hand, becomes a new version, whose `stamp` goes to the hosts.
"""

import contextlib
import datetime
import json
import math
import os
import secrets
from dataclasses import asdict, dataclass, field, fields
from typing import TypedDict

from petcd.base.saved_text import decode
from petcd.storage.files import replace_file
from petcd.tools.cluster_files import checkout
from petcd.tools.cluster_files.folder import (
    BACKUP_KEY,
    CONFIGURATION,
    DAYS,
    DESCRIPTION,
    ROOT_CERTIFICATE,
    Folder,
    FolderError,
    read,
)
from petcd.tools.cluster_files.members import member_of
from petcd.tools.cluster_files.stamp import STAMP, Stamp, digest
from petcd.tools.cluster_files.versions import (
    KEY_FILES,
    MemberVersion,
    Version,
    differences,
    member_version,
)

REBUILD = "`petcd init --rebuild HOST`"
_REPAIR = f"restore it from a copy, or from the hosts with {REBUILD}"
_NEW_LINK = ".new"
_NEW_FOR = datetime.timedelta(hours=24)


class Recovery(TypedDict):
    """The copy from which `petcd apply --recover` has made a cluster.

    Attributes:
        parent: The copy's timeline.
        child: The new cluster's timeline, or "" until that cluster has served clients.
        term: The term of the copy's last entry, or 0 for a backup.
    """

    parent: str
    child: str
    revision: int
    term: int
    index: int


@dataclass(slots=True)
class Description:
    """The content of `cluster.json`. Without the production setup, it lists no members.

    Attributes:
        cluster: The cluster's token.
        is_production: The members have the production setup, and not only TLS.
        days: The lifetime of certificates.
        own_days: The certificate files that have another lifetime.
        members: The members' names.
        retired: The name and the peer URL of each member that was retired, and not forgotten.
        history: The time, an ID and a summary of each version, oldest first.
        latest: The last version of `history`.
        origin: The members as a directory of 0.5.0 had them, until they have been applied.
        new_link: Identifies the original of a new directory; see `is_new`.
        has_run: `petcd apply` has seen the cluster.
        applied: The members after the last complete `petcd apply`.
        awaits_apply: A step of a CA rotation has not reached all hosts yet.
        to_clean: The retired members whose hosts may still have keys.
        must_clean: Those among them that were retired without --lost. `petcd apply` fails for them.
        recoveries: The recoveries that this directory has made, oldest first.
    """

    cluster: str = ""
    is_production: bool = False
    days: int = DAYS
    own_days: dict[str, int] = field(default_factory=dict)
    members: list[str] = field(default_factory=list)
    retired: list[list[str]] = field(default_factory=list)
    history: list[str] = field(default_factory=list)
    latest: Version = field(default_factory=lambda: Version(days=0, members={}, retired=[]))
    origin: dict[str, MemberVersion] = field(default_factory=dict)
    new_link: str = ""
    has_run: bool = False
    applied: list[str] = field(default_factory=list)
    awaits_apply: bool = False
    to_clean: list[list[str]] = field(default_factory=list)
    must_clean: list[str] = field(default_factory=list)
    recoveries: list[Recovery] = field(default_factory=list)

    @property
    def stamp(self) -> Stamp:
        """The stamp of the latest version."""
        return Stamp(self.cluster, tuple(self.history), self.latest)


def load(folder: Folder) -> Description:
    """Read the description, and check the directory against it. Changes no file.

    Also gives `folder` the recorded setup and lifetimes. Raises ValueError and OSError.
    """
    checkout.check_merged(folder)
    is_recorded = os.path.exists(folder.at(DESCRIPTION))
    found = parse(folder.at(DESCRIPTION)) if is_recorded else _migrated(folder)
    folder.is_production, folder.days = found.is_production, found.days
    folder.own_days = found.own_days
    if found.is_production:
        for name in found.members:
            member_files(folder, name)
        for name, values in folder.configurations().items():
            if name not in found.members:
                raise FolderError(
                    f"{folder.at('members')} has files for {name}, which {DESCRIPTION} does not "
                    "list; move them away, and add a member only with `petcd init --member`"
                )
            if str(values.get("initial-cluster-token", "")) != found.cluster:
                path = folder.at(f"members/{name}/{CONFIGURATION}")
                raise FolderError(f"{path} has the token of another cluster; {_REPAIR}")
    return found


def parse(path: str) -> Description:
    """Read `cluster.json`. Raises FolderError and OSError."""
    with contextlib.suppress(ValueError, TypeError, KeyError, AttributeError):
        values, empty = json.loads(decode(read(path))), Description()
        values.setdefault("recoveries", [])  # A directory of 0.7.0 or earlier records none.
        found = Description(**values)
        differences({}, found.latest["members"])
        if all(
            type(values[each.name]) is type(getattr(empty, each.name)) for each in fields(empty)
        ):
            return found
    raise FolderError(f"{path} is damaged, or from a later release; {_REPAIR}")


def _migrated(folder: Folder) -> Description:
    known = folder.configurations()
    if any(os.path.exists(folder.at(f"members/{name}/{STAMP}")) for name in known):
        raise FolderError(f"{folder.at(DESCRIPTION)} is missing; {_REPAIR}")
    found = Description(days=issued_days(folder))
    # The key alone proves nothing, because an operator may keep a key of that name here.
    has_key = os.path.exists(folder.at(BACKUP_KEY))
    if any(
        os.path.exists(folder.at(f"members/{name}/{ROOT_CERTIFICATE}"))
        or (has_key and values.get("backup-key-file"))
        for name, values in known.items()
        if values.get("join")
    ):
        adopt_members(folder, found)
        gone = folder.configurations("retired").items()
        found.retired = [[name, member_of(values).place.peer_url] for name, values in gone]
        found.to_clean = list(found.retired)
        revise(folder, found, "imported from an earlier release")
        found.origin = found.latest["members"]
    return found


def issued_days(folder: Folder) -> int:
    """Return the longest lifetime of the members' certificates."""
    day = datetime.timedelta(days=1)
    return max((math.ceil(each / day) for each in folder.member_lifetimes()), default=DAYS)


def adopt_members(folder: Folder, description: Description) -> None:
    """Record that the directory's members have the production setup."""
    known = folder.configurations()
    description.cluster = str(next(iter(known.values())).get("initial-cluster-token", ""))
    description.members = list(known)
    description.is_production = folder.is_production = True


def member_files(folder: Folder, name: str) -> dict[str, bytes]:
    """Read the files that a member's host keeps, except for the stamp. Raises FolderError."""
    files = {}
    for file in (CONFIGURATION, *KEY_FILES):
        path = folder.at(file if file == BACKUP_KEY else f"members/{name}/{file}")
        if not os.path.isfile(path) or not os.path.getsize(path):
            raise FolderError(f"{path} is missing or empty; {_REPAIR}")
        files[file] = read(path).replace(b"\r\n", b"\n")  # Git may convert the line endings.
    return files


def revise(folder: Folder, description: Description, summary: str = "") -> None:
    """Add a version to `description` if the directory differs from the latest one."""
    members = {name: member_version(member_files(folder, name)) for name in description.members}
    version = Version(days=description.days, members=members, retired=list(description.retired))
    if description.is_production and version != description.latest:
        subjects = {each.subject for each in differences(description.latest["members"], members)}
        summary = summary or f"changed {', '.join(sorted(subjects)) or 'comments or the lifetime'}"
        description.latest = version
        add_entry(description, folder.now, summary)


def add_entry(description: Description, now: datetime.datetime, summary: str) -> None:
    """Add the latest version to the history. The ID's random part tells equal versions apart."""
    identifier = f"{digest(description.latest)}-{secrets.token_hex(3)}"
    description.history.append(f"{now:%FT%TZ} {identifier} {summary}")


def save(folder: Folder, description: Description) -> None:
    """Write the description before the stamps, so that no host gets an unrecorded version."""
    texts = {DESCRIPTION: json.dumps(asdict(description), indent=1).encode() + b"\n"}
    texts |= {f"members/{name}/{STAMP}": description.stamp.encode() for name in description.members}
    for name, text in texts.items():
        if not os.path.exists(path := folder.at(name)) or read(path) != text:
            replace_file(path, text)
    if not description.new_link and os.path.lexists(folder.at(_NEW_LINK)):
        os.remove(folder.at(_NEW_LINK))


def mark_as_new(folder: Folder, description: Description) -> None:
    """Let this directory create its cluster. Without symbolic links, that takes --new-cluster."""
    with contextlib.suppress(OSError):
        os.symlink("ca.pem", folder.at(_NEW_LINK))
        link = os.lstat(folder.at(_NEW_LINK))
        description.new_link = f"{link.st_ino}-{link.st_ctime_ns}"


def is_new(folder: Folder, description: Description) -> bool:
    """Whether the directory shows that its cluster has never existed.

    If all machines are replaced, the hosts cannot tell a lost cluster from a new one. Neither can
    the content of a copy that was taken before the creation. The evidence is therefore a link's
    inode and change time, which no copy preserves, and which `mv` and `chmod -R` leave alone. A
    disk snapshot preserves them, and `petcd install` by hand leaves them, so the evidence expires.
    """
    try:
        link = os.lstat(folder.at(_NEW_LINK))
    except FileNotFoundError:
        return False
    is_recent = abs(folder.now.timestamp() - link.st_ctime) < _NEW_FOR.total_seconds()
    return is_recent and description.new_link == f"{link.st_ino}-{link.st_ctime_ns}"
