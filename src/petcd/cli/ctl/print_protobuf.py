"""The `protobuf` output format: the encoded response, without a trailing newline.

Most lease commands write only the response header, and `lease revoke` fails. etcd's etcdctl behaves
the same way, and programs that parse its output depend on that.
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

    def get(self, answer: RangeResponse) -> None:
        self._message(answer)

    def put(self, answer: PutResponse) -> None:
        self._message(answer)

    def delete(self, answer: DeleteRangeResponse) -> None:
        self._message(answer)

    def txn(self, answer: TxnResponse) -> None:
        self._message(answer)

    def watch(self, update: WatchUpdate) -> None:
        self._message(
            WatchResponse(
                header=update.header,
                events=update.events or [],
                compact_revision=update.compact_revision,
                canceled=update.canceled,
            )
        )

    def grant(self, answer: LeaseGrantResponse) -> None:
        self._message(answer.header)

    def revoke(self, lease_id: int, answer: LeaseRevokeResponse) -> None:
        header = answer.header or ResponseHeader()
        values = [(row.name, getattr(header, row.name)) for row in header.FIELDS]
        shown = "".join([f"{name}:{value} " for name, value in values if value])
        raise CommandError(
            BAD_FEATURE,
            f"marshal unsupported for type clientv3.LeaseRevokeResponse ({{{shown} {{}} [] 0}})",
        )

    def keep_alive(self, answer: LeaseKeepAliveResponse) -> None:
        self._message(answer.header)

    def time_to_live(self, answer: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self._message(answer.header)

    def leases(self, answer: LeaseLeasesResponse) -> None:
        self._message(answer.header)

    def member_list(self, answer: MemberListResponse) -> None:
        self._message(answer)

    def member_changed(self, what: str, member_id: int, answer: MemberChange) -> None:
        self._message(answer)

    def leader_moved(self, leader: int, target: int, answer: MoveLeaderResponse) -> None:
        self._message(answer)

    def downgraded(self, what: str, answer: DowngradeResponse) -> None:
        self._message(answer)

    def alarms(self, answer: AlarmResponse) -> None:
        self._message(answer)

    def auth_status(self, answer: AuthStatusResponse) -> None:
        self._message(answer)

    def access_changed(self, what: str, answer: AccessChange) -> None:
        self._message(answer)

    def user_get(self, name: str, answer: AuthUserGetResponse) -> None:
        self._message(answer)

    def user_list(self, answer: AuthUserListResponse) -> None:
        self._message(answer)

    def role_get(self, name: str, answer: AuthRoleGetResponse) -> None:
        self._message(answer)

    def role_list(self, answer: AuthRoleListResponse) -> None:
        self._message(answer)
