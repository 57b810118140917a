"""The `protobuf` output format: the encoded response, without a trailing newline.

In this format, `lease revoke` reports an error after revoking the lease, and the other lease
commands write only the response header. etcd's etcdctl has both quirks, and programs that parse its
output depend on them.
"""

from __future__ import annotations

from petcd.cli.ctl.exits import BAD_FEATURE, CommandError
from petcd.cli.ctl.printers import Printer
from petcd.wire.header import ResponseHeader
from petcd.wire.watch import WatchResponse

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from petcd.cli.ctl.printers import AccessChange, MemberChange
    from petcd.client.watch_session import WatchUpdate
    from petcd.wire.auth import (
        AuthRoleGetResponse,
        AuthRoleListResponse,
        AuthStatusResponse,
        AuthUserGetResponse,
        AuthUserListResponse,
    )
    from petcd.wire.cluster import MemberListResponse
    from petcd.wire.codec import Message
    from petcd.wire.kv import DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse
    from petcd.wire.lease import (
        LeaseGrantResponse,
        LeaseKeepAliveResponse,
        LeaseLeasesResponse,
        LeaseRevokeResponse,
        LeaseTimeToLiveResponse,
    )
    from petcd.wire.maintenance import AlarmResponse, DowngradeResponse, MoveLeaderResponse


class ProtobufPrinter(Printer):
    """Writes responses in protobuf encoding."""

    name = "protobuf"

    def _message(self, message: Message | None) -> None:
        if message is not None:
            self.console.write(message.encode())

    def get(self, response: RangeResponse) -> None:
        self._message(response)

    def put(self, response: PutResponse) -> None:
        self._message(response)

    def delete(self, response: DeleteRangeResponse) -> None:
        self._message(response)

    def txn(self, response: TxnResponse) -> None:
        self._message(response)

    def watch(self, update: WatchUpdate) -> None:
        self._message(
            WatchResponse(
                header=update.header,
                events=update.events or [],
                compact_revision=update.compact_revision,
                canceled=update.canceled,
            )
        )

    def grant(self, response: LeaseGrantResponse) -> None:
        self._message(response.header)

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        header = response.header or ResponseHeader()
        values = [(row.name, getattr(header, row.name)) for row in header.FIELDS]
        shown = "".join([f"{name}:{value} " for name, value in values if value])
        raise CommandError(
            BAD_FEATURE,
            f"marshal unsupported for type clientv3.LeaseRevokeResponse ({{{shown} {{}} [] 0}})",
        )

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self._message(response.header)

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self._message(response.header)

    def leases(self, response: LeaseLeasesResponse) -> None:
        self._message(response.header)

    def member_list(self, response: MemberListResponse) -> None:
        self._message(response)

    def member_changed(self, what: str, member_id: int, response: MemberChange) -> None:
        self._message(response)

    def leader_moved(self, leader: int, target: int, response: MoveLeaderResponse) -> None:
        self._message(response)

    def downgraded(self, what: str, response: DowngradeResponse) -> None:
        self._message(response)

    def alarms(self, response: AlarmResponse) -> None:
        self._message(response)

    def auth_status(self, response: AuthStatusResponse) -> None:
        self._message(response)

    def access_changed(self, what: str, response: AccessChange) -> None:
        self._message(response)

    def user_get(self, name: str, response: AuthUserGetResponse) -> None:
        self._message(response)

    def user_list(self, response: AuthUserListResponse) -> None:
        self._message(response)

    def role_get(self, name: str, response: AuthRoleGetResponse) -> None:
        self._message(response)

    def role_list(self, response: AuthRoleListResponse) -> None:
        self._message(response)
