"""Chooses the settings that a member reports to `petcd doctor`.

Shared settings should be equal on all members: every protective flag (`base.guards`), unless it
describes one member, and the flags that decide how the cluster behaves. Secrets are never included.
"""

from petcd.core.member.quota import QUOTA_BYTES_DEFAULT
from petcd.server.config.flag import Flag, Support
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import Settings

_CLUSTER_WIDE = (
    *("heartbeat-interval", "election-timeout", "raft-read-timeout", "raft-write-timeout"),
    *("pre-vote", "strict-reconfig-check", "max-learners", "min-cluster-size", "etcd-version"),
    *("remove-dead-members-after", "quota-backend-bytes", "max-txn-ops", "max-request-bytes"),
    *("auto-compaction-mode", "auto-compaction-retention", "enable-lease-checkpoint"),
    *("backup-dir", "backup-retention", "unsafe-no-fsync"),
)
# A key file accompanies its certificate. The other flags differ by host, or matter only once.
_OF_ONE_MEMBER = (
    *("discovery-", "join-", "config-file"),
    *("initial-root-", "require-auth", "host-whitelist"),
)
_KEY_FILES = ("key-file", "peer-key-file", "client-key-file", "peer-client-key-file")
SET, UNSET = "set", "not set"


def is_path(name: str) -> bool:
    """Return whether a flag names a file or a directory, which may differ between the members."""
    return name.endswith(("-file", "-dir", "audit-log"))


def _is_shared(flag: Flag) -> bool:
    is_own = flag.name.startswith(_OF_ONE_MEMBER) or flag.name in _KEY_FILES
    is_protective = flag.guard is not None and not flag.is_secret and not is_own
    return flag.support is Support.USED and (is_protective or flag.name in _CLUSTER_WIDE)


def _comparable(settings: Settings, name: str) -> str:
    value = settings.value(name)
    if name == "quota-backend-bytes":
        return str(value or QUOTA_BYTES_DEFAULT)
    if name == "cors":  # Like the allowed names, the origins may include the member's own host.
        return UNSET if not value or "*" in value else SET
    if is_path(name) or "-allowed-" in name or value in ("", ()):
        return SET if value else UNSET
    if name == "auth-token":  # The options have paths.
        return str(value).partition(",")[0]
    if isinstance(value, tuple):
        return ",".join(sorted(value))
    return f"{value:g}s" if isinstance(value, float) else str(value).lower()


def shared_settings(settings: Settings) -> tuple[tuple[str, str], ...]:
    """Return the name and a comparable value of each setting that all members should share."""
    return tuple((name, _comparable(settings, name)) for name, f in FLAGS.items() if _is_shared(f))
