"""The interface of an output format. Each format is implemented in a `*_format` module."""

from collections.abc import Sequence
lazy from typing import NoReturn

from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_FEATURE, CommandError
from petcd.cli.framework.commands import load
lazy from petcd.client.watch_session import WatchUpdate
lazy from petcd.wire.auth import (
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
lazy from petcd.wire.cluster import (
    MemberAddResponse,
    MemberListResponse,
    MemberPromoteResponse,
    MemberRemoveResponse,
    MemberUpdateResponse,
)
lazy from petcd.wire.codec import Message
lazy from petcd.wire.kv import DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse
lazy from petcd.wire.lease import (
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
)
lazy from petcd.wire.maintenance import (
    AlarmResponse,
    DowngradeResponse,
    HashKVResponse,
    MoveLeaderResponse,
    StatusResponse,
)

type MemberChange = (
    MemberAddResponse | MemberRemoveResponse | MemberUpdateResponse | MemberPromoteResponse
)
type AccessChange = (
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
    "simple": "petcd.cli.ctl.output.simple_format:SimplePrinter",
    "fields": "petcd.cli.ctl.output.fields_format:FieldsPrinter",
    "json": "petcd.cli.ctl.output.json_format:JsonPrinter",
    "protobuf": "petcd.cli.ctl.output.protobuf_format:ProtobufPrinter",
    "table": "petcd.cli.ctl.output.table_format:TablePrinter",
}


class Health:
    """The result of an endpoint health check.

    `took` is the duration of the check, formatted for display. `error` is empty if the endpoint is
    healthy. `has_alarms` is whether the endpoint is unhealthy only because of active alarms.
    """

    __slots__ = ("endpoint", "error", "has_alarms", "healthy", "took")

    def __init__(
        self, endpoint: str, healthy: bool, took: str, error: str = "", *, has_alarms: bool = False
    ) -> None:
        self.has_alarms = has_alarms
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
    r"""The base class of output formats.

    Unless a format overrides a print method or `message`, the method raises CommandError.
    `hex_bytes` is the value of `--hex`, with which the simple format prints keys and values as
    `\xNN` escapes.
    """

    name = ""

    def __init__(self, console: Console, hex_bytes: bool = False) -> None:
        self.console = console
        self.hex_bytes = hex_bytes

    def unsupported(self) -> NoReturn:
        """Raise CommandError because this format cannot print the response."""
        raise CommandError(BAD_FEATURE, f"{self.name} not supported as output format")

    def message(self, message: Message) -> None:
        """Print a response that has no layout of its own in this format."""
        self.unsupported()

    def get(self, response: RangeResponse) -> None:
        self.message(response)

    def put(self, response: PutResponse) -> None:
        self.message(response)

    def delete(self, response: DeleteRangeResponse) -> None:
        self.message(response)

    def txn(self, response: TxnResponse) -> None:
        self.message(response)

    def watch(self, update: WatchUpdate) -> None:
        self.unsupported()

    def grant(self, response: LeaseGrantResponse) -> None:
        self.message(response)

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        self.message(response)

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self.message(response)

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self.message(response)

    def leases(self, response: LeaseLeasesResponse) -> None:
        self.message(response)

    def member_list(self, response: MemberListResponse) -> None:
        self.message(response)

    def member_changed(self, what: str, member_id: int, response: MemberChange) -> None:
        """Print the result of a membership change.

        `what` is the phrase that describes the change to the cluster in the printed message: "added
        to", "removed from", "updated in" or "promoted in".
        """
        self.message(response)

    def leader_moved(self, leader: int, target: int, response: MoveLeaderResponse) -> None:
        self.message(response)

    def downgraded(self, what: str, response: DowngradeResponse) -> None:
        """Print a downgrade response.

        `what` is the message to print with `--write-out=simple`.
        """
        self.message(response)

    def alarms(self, response: AlarmResponse) -> None:
        self.message(response)

    def endpoint_health(self, found: Sequence[Health]) -> None:
        self.unsupported()

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        self.unsupported()

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        self.unsupported()

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self.unsupported()

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        self.unsupported()

    def auth_status(self, response: AuthStatusResponse) -> None:
        self.message(response)

    def access_changed(self, what: str, response: AccessChange) -> None:
        """Print the result of a change to a user or role.

        `what` is the message to print with `--write-out=simple`.
        """
        self.message(response)

    def user_get(self, name: str, response: AuthUserGetResponse) -> None:
        self.message(response)

    def user_list(self, response: AuthUserListResponse) -> None:
        self.message(response)

    def role_get(self, name: str, response: AuthRoleGetResponse) -> None:
        self.message(response)

    def role_list(self, response: AuthRoleListResponse) -> None:
        self.message(response)


def load_printer(name: str, console: Console, hex_bytes: bool) -> Printer:
    """Return the printer for the format `name`. Raises CommandError if the format is unknown."""
    where = _FORMATS.get(name)
    if where is None:
        raise CommandError(BAD_FEATURE, "unsupported output format")
    printer = load(where)(console, hex_bytes)
    assert isinstance(printer, Printer)
    return printer
