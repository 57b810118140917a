"""What one version of a cluster's description contains, and how two versions differ.

A version is JSON, because each host keeps it in its `stamp`. It has the members' settings, but only
digests of their keys. This module does no I/O.
"""

import hashlib
from collections.abc import Mapping
from typing import Any, NamedTuple, TypedDict

from petcd.base.go_text.redaction import redact_urls
from petcd.base.saved_text import decode
from petcd.tools.cluster_files.authority import hosts_in
from petcd.tools.cluster_files.folder import BACKUP_KEY, CONFIGURATION, ROOT_CERTIFICATE
from petcd.tools.cluster_files.settings_file import SECRET_KEYS, SettingsFile

KEY_FILES = {
    "ca.pem": "trusted CAs",
    "peer-ca.pem": "trusted CAs",
    "server.pem": "certificates",
    "peer.pem": "certificates",
    ROOT_CERTIFICATE: "certificates",
    BACKUP_KEY: "backup keys",
}
"""A member's files besides its configuration, and what messages call them."""


class MemberVersion(TypedDict):
    """A member's `etcd.yaml`, the hosts that its certificates cover, and its files' digests."""

    configuration: str
    hosts: list[str]
    digests: dict[str, str]


class Version(TypedDict):
    """The certificates' lifetime, the members, and the name and peer URL of each former member."""

    days: int
    members: dict[str, MemberVersion]
    retired: list[list[str]]


class Difference(NamedTuple):
    """One difference of a member. The values of key files are empty."""

    member: str
    subject: str
    old: str = ""
    new: str = ""


def member_version(files: Mapping[str, bytes]) -> MemberVersion:
    """Summarize a member's files. Raises ValueError."""
    return MemberVersion(
        configuration=decode(files[CONFIGURATION]),
        hosts=hosts_in(files["peer.pem"]),
        digests={name: hashlib.sha256(files[name]).hexdigest()[:16] for name in KEY_FILES},
    )


def settings_of(member: MemberVersion) -> dict[str, Any]:
    """Parse a member's configuration. Raises ValueError."""
    return SettingsFile(CONFIGURATION, member["configuration"].encode()).values


def differences(
    old: Mapping[str, MemberVersion], new: Mapping[str, MemberVersion]
) -> list[Difference]:
    """Compare the members of two versions."""
    found = [Difference(name, f"member {name}", "present", "absent") for name in old.keys() - new]
    found += [Difference(name, f"member {name}", "absent", "present") for name in new.keys() - old]
    for name in (name for name in old if name in new and old[name] != new[name]):
        before, after = (_flattened(settings_of(each[name])) for each in (old, new))
        found += [
            Difference(name, key, before.get(key, "not set"), after.get(key, "not set"))
            for key in before | after
            if before.get(key) != after.get(key)
        ]
        found += {
            Difference(name, subject)
            for file, subject in KEY_FILES.items()
            if old[name]["digests"][file] != new[name]["digests"][file]
        }
    return sorted(found)


def comparison(found: list[Difference]) -> str:
    """Format the differences from the hosts to a directory, with one line for equal differences."""
    members: dict[str, list[str]] = {}
    for member, subject, old, new in found:
        is_shown = (old or new) and not SECRET_KEYS.search(subject)
        text = f"{subject}: {old} on the hosts, {new} here" if is_shown else f"other {subject}"
        members.setdefault(redact_urls(text), []).append(member)
    return "".join(f"  {text} ({', '.join(names)})\n" for text, names in members.items())


def _flattened(values: Mapping[str, Any], prefix: str = "") -> dict[str, str]:
    found: dict[str, str] = {}
    for key, value in values.items():
        if isinstance(value, dict):
            found |= _flattened(value, f"{prefix}{key}.")
        else:
            found[f"{prefix}{key}"] = str(value)
    return found
