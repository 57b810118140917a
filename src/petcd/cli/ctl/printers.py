"""The interface of an output format. Each format is implemented in a `print_*` module.

For any response that a format does not support, it inherits a method that raises an error.
"""

from __future__ import annotations

from collections.abc import Sequence

from petcd.cli.commands import load
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_FEATURE, CommandError

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import NoReturn

    from petcd.client.watch_session import WatchUpdate
    from petcd.wire.auth import (
        AuthRoleAddResponse,
        AuthRoleDeleteResponse,
        AuthRoleGetResponse,
        AuthRoleGrantPermissionResponse,
        AuthRoleListResponse,
        AuthRoleRevokePermissionResponse,
        AuthStatusResponse,
        AuthUserAddResponse,
        AuthUserChangePasswordResponse,
        AuthUserDeleteResponse,
        AuthUserGetResponse,
        AuthUserGrantRoleResponse,
        AuthUserListResponse,
        AuthUserRevokeRoleResponse,
    )
    from petcd.wire.cluster import (
        MemberAddResponse,
        MemberListResponse,
        MemberPromoteResponse,
        MemberRemoveResponse,
        MemberUpdateResponse,
    )
    from petcd.wire.kv import DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse
    from petcd.wire.lease import (
        LeaseGrantResponse,
        LeaseKeepAliveResponse,
        LeaseLeasesResponse,
        LeaseRevokeResponse,
        LeaseTimeToLiveResponse,
    )
    from petcd.wire.maintenance import (
        AlarmResponse,
        DowngradeResponse,
        HashKVResponse,
        MoveLeaderResponse,
        StatusResponse,
    )

    MemberChange = (
        MemberAddResponse | MemberRemoveResponse | MemberUpdateResponse | MemberPromoteResponse
    )
    AccessChange = (
        AuthUserAddResponse
        | AuthUserDeleteResponse
        | AuthUserChangePasswordResponse
        | AuthUserGrantRoleResponse
        | AuthUserRevokeRoleResponse
        | AuthRoleAddResponse
        | AuthRoleDeleteResponse
        | AuthRoleGrantPermissionResponse
        | AuthRoleRevokePermissionResponse
    )

_FORMATS = {
    "simple": "petcd.cli.ctl.print_simple:SimplePrinter",
    "fields": "petcd.cli.ctl.print_fields:FieldsPrinter",
    "json": "petcd.cli.ctl.print_json:JsonPrinter",
    "protobuf": "petcd.cli.ctl.print_protobuf:ProtobufPrinter",
    "table": "petcd.cli.ctl.print_table:TablePrinter",
}


class Health:
    """The result of an endpoint health check. `took` is a formatted duration; `error` may be ""."""

    __slots__ = ("endpoint", "error", "healthy", "took")

    def __init__(self, endpoint: str, healthy: bool, took: str, error: str = "") -> None:
        self.endpoint = endpoint
        self.healthy = healthy
        self.took = took
        self.error = error


class SnapshotStatus:
    """A summary of a snapshot file. `size` is in bytes."""

    __slots__ = ("hash", "revision", "size", "total_keys")

    def __init__(self, *, hash: int, revision: int, total_keys: int, size: int) -> None:
        self.hash = hash
        self.revision = revision
        self.total_keys = total_keys
        self.size = size


class Printer:
    r"""The base class of output formats. Every method reports that the format is unsupported.

    If `hex_bytes` is set, keys and values are printed as `\\xNN` escapes.
    """

    name = ""

    def __init__(self, console: Console, hex_bytes: bool = False) -> None:
        self.console = console
        self.hex_bytes = hex_bytes

    def refuse(self) -> NoReturn:
        """Raise CommandError because this format cannot print the response."""
        raise CommandError(BAD_FEATURE, f"{self.name} not supported as output format")

    def get(self, answer: RangeResponse) -> None:
        self.refuse()

    def put(self, answer: PutResponse) -> None:
        self.refuse()

    def delete(self, answer: DeleteRangeResponse) -> None:
        self.refuse()

    def txn(self, answer: TxnResponse) -> None:
        self.refuse()

    def watch(self, update: WatchUpdate) -> None:
        self.refuse()

    def grant(self, answer: LeaseGrantResponse) -> None:
        self.refuse()

    def revoke(self, lease_id: int, answer: LeaseRevokeResponse) -> None:
        self.refuse()

    def keep_alive(self, answer: LeaseKeepAliveResponse) -> None:
        self.refuse()

    def time_to_live(self, answer: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self.refuse()

    def leases(self, answer: LeaseLeasesResponse) -> None:
        self.refuse()

    def member_list(self, answer: MemberListResponse) -> None:
        self.refuse()

    def member_changed(self, what: str, member_id: int, answer: MemberChange) -> None:
        """Print a change. `what` is "added to", "removed from", "updated in" or "promoted in"."""
        self.refuse()

    def leader_moved(self, leader: int, target: int, answer: MoveLeaderResponse) -> None:
        self.refuse()

    def downgraded(self, what: str, answer: DowngradeResponse) -> None:
        """Print a downgrade response. `what` is the message for the simple format."""
        self.refuse()

    def alarms(self, answer: AlarmResponse) -> None:
        self.refuse()

    def endpoint_health(self, found: Sequence[Health]) -> None:
        self.refuse()

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        self.refuse()

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        self.refuse()

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self.refuse()

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        self.refuse()

    def auth_status(self, answer: AuthStatusResponse) -> None:
        self.refuse()

    def access_changed(self, what: str, answer: AccessChange) -> None:
        """Print a change to a user or role. `what` is the message for the simple format."""
        self.refuse()

    def user_get(self, name: str, answer: AuthUserGetResponse) -> None:
        self.refuse()

    def user_list(self, answer: AuthUserListResponse) -> None:
        self.refuse()

    def role_get(self, name: str, answer: AuthRoleGetResponse) -> None:
        self.refuse()

    def role_list(self, answer: AuthRoleListResponse) -> None:
        self.refuse()


def load_printer(name: str, console: Console, hex_bytes: bool) -> Printer:
    """Return the printer for the format `name`. Raises CommandError if the format is unknown."""
    where = _FORMATS.get(name)
    if where is None:
        raise CommandError(BAD_FEATURE, "unsupported output format")
    printer = load(where)(console, hex_bytes)
    assert isinstance(printer, Printer)
    return printer
