"""--require-auth: keeps a member from starting to serve a cluster that has no authentication.

The flag is the default with a root password, which has no effect on existing data, and in the
container image. A member checks the flag at three points of its start:

    before a bootstrap    so that no cluster without authentication comes into being
    before Raft starts    restored data, so that all restored members report the error
    before it serves      the current state, which a lagging member's own data may not have yet

`auth disable` is root's explicit choice, so it stops no member of that cluster. The choice does not
extend to a cluster that is restored from that data.
"""

from petcd.core.auth import AuthStore
from petcd.core.member import Member
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig

_STAY_OPEN = "to give every client full access, set --require-auth=false (ETCD_REQUIRE_AUTH=false)"


def check_bootstrap(config: ServerConfig) -> None:
    """Raise ConfigError if the member must not create a cluster."""
    if config.require_auth and not config.initial_root_password:
        raise ConfigError(
            "this member requires authentication, but has no root password for its new cluster; "
            f"set ETCD_ROOT_PASSWORD or --initial-root-password-file; or, {_STAY_OPEN}",
            is_permanent=True,
        )


def check_restored_data(config: ServerConfig, member: Member) -> None:
    """Raise ConfigError if the member must not start on the data that a restore has written."""
    users = member.applier.users
    # A member publishes its client URLs before it serves, so these changes come from a restore.
    has_changes = member.store.revision > 1 or users.was_disabled
    is_restored = has_changes and not any(each.client_urls for each in member.membership.members())
    if config.require_auth and is_restored and not users.enabled:
        raise _open_data(config, "the restored data")


def check_cluster(config: ServerConfig, users: AuthStore) -> None:
    """Raise ConfigError if the member must not serve. It must have caught up with the leader."""
    if config.require_auth and not (users.enabled or users.was_disabled):
        raise _open_data(config, "its cluster")


def _open_data(config: ServerConfig, data: str) -> ConfigError:
    why = "has a root password" if config.initial_root_password else "requires authentication"
    return ConfigError(
        f"this member {why}, but {data} has authentication disabled, and a root password applies "
        "only to a new cluster; to enable authentication, start the member once with "
        "--require-auth=false where only you can reach it, and run `etcdctl user add root`, "
        f"`etcdctl user grant-role root root` and `etcdctl auth enable`; or, {_STAY_OPEN}",
        is_permanent=True,
    )
