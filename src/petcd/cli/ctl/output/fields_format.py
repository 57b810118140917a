"""The `fields` output format: one `"Name" : value` line per field, with strings quoted."""

from collections.abc import Sequence

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.output.printers import Health, Printer, SnapshotStatus
from petcd.cli.ctl.output.rows import truth
from petcd.cli.ctl.output.simple_format import alarm_name, event_type
from petcd.wire.auth import PermissionType
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue
lazy from petcd.cli.ctl.output.printers import AccessChange
lazy from petcd.client.watch_session import WatchUpdate
lazy from petcd.wire.auth import AuthRoleGetResponse, AuthRoleListResponse
lazy from petcd.wire.cluster import MemberListResponse
lazy from petcd.wire.kv import DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse
lazy from petcd.wire.lease import (
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
)
lazy from petcd.wire.maintenance import AlarmResponse, HashKVResponse, StatusResponse


class FieldsPrinter(Printer):
    """Prints every field of a response on its own line."""

    name = "fields"

    def _field(self, name: str, value: str | int) -> None:
        if isinstance(value, bool):
            value = truth(value)
        self.console.line(f'"{name}" : {value}')

    def _id(self, name: str, value: int, digits: int = 1) -> None:
        self._field(name, self._id_text(value, digits))

    def _id_text(self, value: int, digits: int) -> str:
        return f"{value:0{digits}x}" if self.hex_bytes else str(value)

    def _header(self, header: ResponseHeader | None) -> None:
        shown = header or ResponseHeader()
        self._id("ClusterID", shown.cluster_id)
        self._id("MemberID", shown.member_id)
        self._field("Revision", shown.revision)
        self._field("RaftTerm", shown.raft_term)

    def _pair(self, pair: KeyValue, before: str = "") -> None:
        # `quote` leaves no character that `Console.line` would escape.
        lines = (
            f'"{before}Key" : {quote(pair.key)}\n'
            f'"{before}CreateRevision" : {pair.create_revision}\n'
            f'"{before}ModRevision" : {pair.mod_revision}\n'
            f'"{before}Version" : {pair.version}\n'
            f'"{before}Value" : {quote(pair.value)}\n'
            f'"{before}Lease" : {self._id_text(pair.lease, 16)}\n'
        )
        self.console.write(lines.encode())

    def get(self, response: RangeResponse) -> None:
        self._header(response.header)
        for pair in response.kvs:
            self._pair(pair)
        self._field("More", response.more)
        self._field("Count", response.count)

    def put(self, response: PutResponse) -> None:
        self._header(response.header)
        if response.prev_kv is not None:
            self._pair(response.prev_kv, "Prev")

    def delete(self, response: DeleteRangeResponse) -> None:
        self._header(response.header)
        self._field("Deleted", response.deleted)
        for pair in response.prev_kvs:
            self._pair(pair, "Prev")

    def txn(self, response: TxnResponse) -> None:
        self._header(response.header)
        self._field("Succeeded", response.succeeded)
        for item in response.responses:
            if item.response_put is not None:
                self.put(item.response_put)
            elif item.response_range is not None:
                self.get(item.response_range)
            elif item.response_delete_range is not None:
                self.delete(item.response_delete_range)

    def watch(self, update: WatchUpdate) -> None:
        self._header(update.header)
        for event in update.events or ():
            self._field("Type", event_type(event.type))
            if event.prev_kv is not None:
                self._pair(event.prev_kv, "Prev")
            self._pair(event.kv or KeyValue())

    def grant(self, response: LeaseGrantResponse) -> None:
        self._header(response.header)
        self._id("ID", response.ID, digits=16)
        self._field("TTL", response.TTL)

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        self._header(response.header)

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self._header(response.header)
        self._id("ID", response.ID, digits=16)
        self._field("TTL", response.TTL)

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self._header(response.header)
        self._id("ID", response.ID, digits=16)
        self._field("TTL", response.TTL)
        self._field("GrantedTTL", response.grantedTTL)
        for key in response.keys:
            self._field("Key", quote(key))

    def leases(self, response: LeaseLeasesResponse) -> None:
        self._header(response.header)
        for lease in response.leases:
            self._id("ID", lease.ID, digits=16)

    def member_list(self, response: MemberListResponse) -> None:
        self._header(response.header)
        for member in response.members:
            self._id("ID", member.ID)
            self._field("Name", quote(member.name))
            for url in member.peerURLs:
                self._field("PeerURL", quote(url))
            for url in member.clientURLs:
                self._field("ClientURL", quote(url))
            self._field("IsLearner", member.isLearner)
            self.console.line()

    def alarms(self, response: AlarmResponse) -> None:
        self._header(response.header)
        for alarm in response.alarms:
            self._id("MemberID", alarm.memberID)
            self._field("AlarmType", alarm_name(alarm.alarm))
            self.console.line()

    def endpoint_health(self, found: Sequence[Health]) -> None:
        for item in found:
            self._field("Endpoint", quote(item.endpoint))
            self._field("Health", item.healthy)
            self._field("Took", item.took)
            self._field("Error", item.error)
            self.console.line()

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        for endpoint, status in found:
            self._header(status.header)
            self._field("Version", quote(status.version))
            self._field("StorageVersion", quote(status.storageVersion))
            self._field("DBSize", status.dbSize)
            self._field("DBSizeInUse", status.dbSizeInUse)
            self._field("DBSizeQuota", status.dbSizeQuota)
            self._field("Leader", status.leader)
            self._field("IsLearner", status.isLearner)
            self._field("RaftIndex", status.raftIndex)
            self._field("RaftAppliedIndex", status.raftAppliedIndex)
            self._field("Errors", f"[{' '.join(status.errors)}]")
            self._field("Endpoint", quote(endpoint))
            downgrade = status.downgradeInfo
            self._field(
                "DowngradeTargetVersion", quote(downgrade.targetVersion if downgrade else "")
            )
            self._field("DowngradeEnabled", downgrade is not None and downgrade.enabled)
            self.console.line()

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        for endpoint, response in found:
            self._header(response.header)
            self._field("Endpoint", quote(endpoint))
            self._field("Hash", response.hash)
            self._field("HashRevision", response.hash_revision)
            self.console.line()

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        self._field("Hash", hash)
        self._field("Hash revision", revision)
        self._field("Compact revision", compact_revision)

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self._field("Hash", status.hash)
        self._field("Revision", status.revision)
        self._field("Keys", status.total_keys)
        self._field("Size", status.size)

    def access_changed(self, what: str, response: AccessChange) -> None:
        self._header(response.header)

    def role_get(self, name: str, response: AuthRoleGetResponse) -> None:
        self._header(response.header)
        for permission in response.perm:
            kind = PermissionType.names().get(permission.permType, str(permission.permType))
            # etcd's etcdctl prints an extra space before this value, so print one here too.
            self._field("PermType", f" {kind}")
            self._field("Key", quote(permission.key))
            self._field("RangeEnd", quote(permission.range_end))

    def role_list(self, response: AuthRoleListResponse) -> None:
        self._header(response.header)
        self.console.line('"Roles" :', *[quote(name) for name in response.roles])
