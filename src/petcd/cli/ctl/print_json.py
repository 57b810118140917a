"""The `json` output format: one JSON value per line."""

from __future__ import annotations

from collections.abc import Sequence

from petcd.base.go_text.json_strings import json_string
from petcd.cli.ctl.printers import Health, Printer, SnapshotStatus
from petcd.cli.ctl.rows import truth
from petcd.cli.framework.json_text import bytes_json, message_json
from petcd.wire.codec import Message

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
    from petcd.wire.header import ResponseHeader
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


def _array(items: Sequence[str]) -> str:
    return "[" + ",".join(items) + "]"


def _flat(header: ResponseHeader | None, *members: str) -> str:
    """Return one JSON object that has the response header's fields at its top level.

    The lease commands of etcd's etcdctl print this layout instead of a nested `header` object.
    `members` holds additional JSON fields for the object, each already encoded as `"name":value`.
    """
    inside = message_json(header)[1:-1] if header is not None else ""
    return "{" + ",".join([part for part in (inside, *members) if part]) + "}"


class JsonPrinter(Printer):
    """Prints responses as JSON.

    In this format, the only effect of `--hex` is that `member list` prints IDs in hexadecimal.
    """

    name = "json"

    def _message(self, message: Message) -> None:
        self.console.line(message_json(message))

    def get(self, response: RangeResponse) -> None:
        self._message(response)

    def put(self, response: PutResponse) -> None:
        self._message(response)

    def delete(self, response: DeleteRangeResponse) -> None:
        self._message(response)

    def txn(self, response: TxnResponse) -> None:
        self._message(response)

    def watch(self, update: WatchUpdate) -> None:
        events = "null"
        if update.events is not None:
            events = _array([message_json(event) for event in update.events])
        self.console.line(
            f'{{"Header":{message_json(update.header)},"Events":{events},'
            f'"CompactRevision":{update.compact_revision},'
            f'"Canceled":{truth(update.canceled)},"Created":false}}'
        )

    def grant(self, response: LeaseGrantResponse) -> None:
        error = json_string(response.error)
        self.console.line(
            _flat(response.header, f'"ID":{response.ID},"TTL":{response.TTL},"Error":{error}')
        )

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        self._message(response)

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self.console.line(_flat(response.header, f'"ID":{response.ID},"TTL":{response.TTL}'))

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        keys = _array([bytes_json(key) for key in response.keys]) if response.keys else "null"
        self.console.line(
            _flat(
                response.header,
                f'"id":{response.ID},"ttl":{response.TTL},"granted-ttl":{response.grantedTTL}',
                f'"keys":{keys}',
            )
        )

    def leases(self, response: LeaseLeasesResponse) -> None:
        leases = _array([f'{{"id":{lease.ID}}}' for lease in response.leases])
        self.console.line(_flat(response.header, f'"leases":{leases}'))

    def member_list(self, response: MemberListResponse) -> None:
        if not self.hex_bytes:
            self._message(response)
            return
        header = response.header
        ids = (header.cluster_id, header.member_id) if header is not None else (0, 0)
        term = header.raft_term if header is not None else 0
        members = [
            f'{{"ID":"{member.ID:x}","name":{json_string(member.name)},'
            f'"peerURLs":{_array([json_string(url) for url in member.peerURLs])},'
            f'"clientURLS":{_array([json_string(url) for url in member.clientURLs])}}}'
            for member in response.members
        ]
        start = (
            f'{{"header":{{"cluster_id":"{ids[0]:x}","member_id":"{ids[1]:x}","raft_term":{term}}}'
        )
        self.console.line(start + (f',"members":{_array(members)}' if members else "") + "}")

    def member_changed(self, what: str, member_id: int, response: MemberChange) -> None:
        self._message(response)

    def leader_moved(self, leader: int, target: int, response: MoveLeaderResponse) -> None:
        self._message(response)

    def downgraded(self, what: str, response: DowngradeResponse) -> None:
        self._message(response)

    def alarms(self, response: AlarmResponse) -> None:
        self._message(response)

    def endpoint_health(self, found: Sequence[Health]) -> None:
        items = []
        for item in found:
            error = f',"error":{json_string(item.error)}' if item.error else ""
            items.append(
                f'{{"endpoint":{json_string(item.endpoint)},"health":{truth(item.healthy)},'
                f'"took":{json_string(item.took)}{error}}}'
            )
        self.console.line(_array(items))

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        self._by_endpoint("Status", found)

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        self._by_endpoint("HashKV", found)

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        self.console.line(
            f'{{"hash":{hash},"hashRevision":{revision},"compactRevision":{compact_revision}}}'
        )

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self.console.line(
            f'{{"hash":{status.hash},"revision":{status.revision},'
            f'"totalKey":{status.total_keys},"totalSize":{status.size}}}'
        )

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

    def _by_endpoint(self, name: str, found: Sequence[tuple[str, Message]]) -> None:
        items = [
            f'{{"Endpoint":{json_string(endpoint)},"{name}":{message_json(response)}}}'
            for endpoint, response in found
        ]
        self.console.line(_array(items))
