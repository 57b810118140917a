"""The `simple` output format, which is the default: unquoted keys and values, one per line."""

from collections.abc import Iterable, Sequence

from petcd.base.terminal_text import escaped
from petcd.cli.ctl.output import rows
from petcd.cli.ctl.output.printers import Health, Printer, SnapshotStatus
from petcd.wire.kv import EventType, KeyValue
from petcd.wire.ranges import FROM_KEY, prefix_end
lazy from petcd.cli.ctl.output.printers import AccessChange, MemberChange
lazy from petcd.client.watch_session import WatchUpdate
lazy from petcd.wire.auth import (
    AuthRoleGetResponse,
    AuthRoleListResponse,
    AuthStatusResponse,
    AuthUserGetResponse,
    AuthUserListResponse,
    Permission,
    PermissionType,
)
lazy from petcd.wire.cluster import MemberListResponse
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
    AlarmType,
    DowngradeResponse,
    HashKVResponse,
    MoveLeaderResponse,
    StatusResponse,
)

EXPIRED_TTL = -1


def lease_text(lease_id: int) -> str:
    """Format a lease ID as 16 hexadecimal digits."""
    return f"{lease_id:016x}"


def range_text(key: bytes, end: bytes) -> str:
    """Format a permission's key range as `k`, `[k, e)` or `[k, <open ended>`."""
    start = key.decode("utf-8", "surrogateescape")
    if not end:
        return start
    if end == FROM_KEY:
        return f"[{start}, <open ended>"
    return f"[{start}, {end.decode('utf-8', 'surrogateescape')})"


class SimplePrinter(Printer):
    """Prints responses as plain text. If `value_only` is set, keys are omitted."""

    name = "simple"
    value_only = False

    def _pairs(self, pairs: Iterable[KeyValue]) -> None:
        for pair in pairs:
            key, value = pair.key, pair.value
            if self.hex_bytes:
                key, value = _escaped(key), _escaped(value)
            if self.value_only:
                self.console.line(value)
            else:
                self.console.write(b"%b\n%b\n" % (key, value))

    def get(self, response: RangeResponse) -> None:
        self._pairs(response.kvs)

    def put(self, response: PutResponse) -> None:
        self.console.line("OK")
        if response.prev_kv is not None:
            self._pairs([response.prev_kv])

    def delete(self, response: DeleteRangeResponse) -> None:
        self.console.line(response.deleted)
        self._pairs(response.prev_kvs)

    def txn(self, response: TxnResponse) -> None:
        self.console.line("SUCCESS" if response.succeeded else "FAILURE")
        for item in response.responses:
            self.console.line()
            if item.response_put is not None:
                self.put(item.response_put)
            elif item.response_range is not None:
                self.get(item.response_range)
            elif item.response_delete_range is not None:
                self.delete(item.response_delete_range)

    def watch(self, update: WatchUpdate) -> None:
        for event in update.events or ():
            self.console.line(event_type(event.type))
            if event.prev_kv is not None:
                self._pairs([event.prev_kv])
            self._pairs([event.kv or KeyValue()])

    def grant(self, response: LeaseGrantResponse) -> None:
        self.console.line(f"lease {lease_text(response.ID)} granted with TTL({response.TTL}s)")

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        self.console.line(f"lease {lease_text(lease_id)} revoked")

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self.console.line(f"lease {lease_text(response.ID)} keepalived with TTL({response.TTL})")

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        lease = f"lease {lease_text(response.ID)}"
        if response.grantedTTL == 0 and response.TTL == EXPIRED_TTL:
            self.console.line(f"{lease} already expired")
            return
        text = f"{lease} granted with TTL({response.grantedTTL}s), remaining({response.TTL}s)"
        if with_keys:
            keys = b" ".join(response.keys)
            self.console.write(b"%b, attached keys([%b])\n" % (text.encode(), keys))
        else:
            self.console.line(text)

    def leases(self, response: LeaseLeasesResponse) -> None:
        self.console.line(f"found {len(response.leases)} leases")
        for lease in response.leases:
            self.console.line(lease_text(lease.ID))

    def member_list(self, response: MemberListResponse) -> None:
        self._rows(rows.member_rows(response))

    def member_changed(self, what: str, member_id: int, response: MemberChange) -> None:
        cluster_id = response.header.cluster_id if response.header is not None else 0
        self.console.line(f"Member {member_id:16x} {what} cluster {cluster_id:16x}")

    def leader_moved(self, leader: int, target: int, response: MoveLeaderResponse) -> None:
        self.console.line(f"Leadership transferred from {leader:x} to {target:x}")

    def downgraded(self, what: str, response: DowngradeResponse) -> None:
        self.console.line(what)

    def alarms(self, response: AlarmResponse) -> None:
        for alarm in response.alarms:
            member = f"memberID:{alarm.memberID} " if alarm.memberID else ""
            kind = f"alarm:{alarm_name(alarm.alarm)} " if alarm.alarm else ""
            self.console.line(member + kind)

    def endpoint_health(self, found: Sequence[Health]) -> None:
        for item in found:
            if item.error:
                text = f"{item.endpoint} is unhealthy: failed to commit proposal: {item.error}"
                self.console.error_line(text)
            else:
                text = f"{item.endpoint} is healthy: successfully committed proposal: took"
                self.console.line(f"{text} = {item.took}")

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        self._rows(rows.status_rows(found))

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        self._rows(rows.hash_rows(found))

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        self.console.line(f"{hash}, {revision}, {compact_revision}")

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self._rows([rows.snapshot_row(status)])

    def auth_status(self, response: AuthStatusResponse) -> None:
        self.console.line(f"Authentication Status: {rows.truth(response.enabled)}")
        self.console.line(f"AuthRevision: {response.authRevision}")

    def access_changed(self, what: str, response: AccessChange) -> None:
        self.console.line(what)

    def user_get(self, name: str, response: AuthUserGetResponse) -> None:
        self.console.line(f"User: {name}")
        self.console.line(escaped(" ".join(["Roles:", *response.roles])))

    def user_list(self, response: AuthUserListResponse) -> None:
        for name in response.users:
            self.console.line(escaped(name))

    def role_get(self, name: str, response: AuthRoleGetResponse) -> None:
        self.console.line(f"Role {escaped(name)}")
        for title, kind in (("Read", PermissionType.READ), ("Write", PermissionType.WRITE)):
            self.console.line(f"KV {title}:")
            for permission in response.perm:
                if permission.permType in (kind, PermissionType.READWRITE):
                    self.console.line(f"\t{_permission_text(permission)}")

    def role_list(self, response: AuthRoleListResponse) -> None:
        for name in response.roles:
            self.console.line(escaped(name))

    def _rows(self, lines: Sequence[Sequence[str]]) -> None:
        for line in lines:
            self.console.line(escaped(", ".join(line)))


def event_type(kind: int) -> str:
    """Return the name of an event type: PUT or DELETE."""
    return EventType.names().get(kind, str(kind))


def alarm_name(kind: int) -> str:
    """Return the name of an alarm type, such as NOSPACE or CORRUPT."""
    return AlarmType.names().get(kind, str(kind))


def _permission_text(permission: Permission) -> str:
    key, end = permission.key, permission.range_end
    text = range_text(key, end)
    if key and end == prefix_end(key):
        text += f" (prefix {range_text(key, b'')})"
    return text


def _escaped(data: bytes) -> bytes:
    return b"".join([b"\\x%02x" % byte for byte in data])
