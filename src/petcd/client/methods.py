"""The gRPC method paths and request metadata that the client sends."""

from petcd.version import PETCD_VERSION

Metadata = tuple[tuple[bytes, bytes], ...]

USER_AGENT = f"petcd/{PETCD_VERSION}".encode()

RANGE = b"/etcdserverpb.KV/Range"
RANGE_STREAM = b"/etcdserverpb.KV/RangeStream"
PUT = b"/etcdserverpb.KV/Put"
DELETE_RANGE = b"/etcdserverpb.KV/DeleteRange"
TXN = b"/etcdserverpb.KV/Txn"
COMPACT = b"/etcdserverpb.KV/Compact"

TAKE = b"/petcd.Claims/Take"

WATCH = b"/etcdserverpb.Watch/Watch"

LEASE_GRANT = b"/etcdserverpb.Lease/LeaseGrant"
LEASE_REVOKE = b"/etcdserverpb.Lease/LeaseRevoke"
LEASE_KEEP_ALIVE = b"/etcdserverpb.Lease/LeaseKeepAlive"
LEASE_TIME_TO_LIVE = b"/etcdserverpb.Lease/LeaseTimeToLive"
LEASE_LEASES = b"/etcdserverpb.Lease/LeaseLeases"

MEMBER_ADD = b"/etcdserverpb.Cluster/MemberAdd"
MEMBER_REMOVE = b"/etcdserverpb.Cluster/MemberRemove"
MEMBER_UPDATE = b"/etcdserverpb.Cluster/MemberUpdate"
MEMBER_PROMOTE = b"/etcdserverpb.Cluster/MemberPromote"
MEMBER_LIST = b"/etcdserverpb.Cluster/MemberList"

ALARM = b"/etcdserverpb.Maintenance/Alarm"
STATUS = b"/etcdserverpb.Maintenance/Status"
DEFRAGMENT = b"/etcdserverpb.Maintenance/Defragment"
HASH_KV = b"/etcdserverpb.Maintenance/HashKV"
DOWNGRADE = b"/etcdserverpb.Maintenance/Downgrade"
MOVE_LEADER = b"/etcdserverpb.Maintenance/MoveLeader"
SNAPSHOT = b"/etcdserverpb.Maintenance/Snapshot"

AUTHENTICATE = b"/etcdserverpb.Auth/Authenticate"
AUTH_ENABLE = b"/etcdserverpb.Auth/AuthEnable"
AUTH_DISABLE = b"/etcdserverpb.Auth/AuthDisable"
AUTH_STATUS = b"/etcdserverpb.Auth/AuthStatus"
USER_ADD = b"/etcdserverpb.Auth/UserAdd"
USER_GET = b"/etcdserverpb.Auth/UserGet"
USER_LIST = b"/etcdserverpb.Auth/UserList"
USER_DELETE = b"/etcdserverpb.Auth/UserDelete"
USER_CHANGE_PASSWORD = b"/etcdserverpb.Auth/UserChangePassword"
USER_GRANT_ROLE = b"/etcdserverpb.Auth/UserGrantRole"
USER_REVOKE_ROLE = b"/etcdserverpb.Auth/UserRevokeRole"
ROLE_ADD = b"/etcdserverpb.Auth/RoleAdd"
ROLE_GET = b"/etcdserverpb.Auth/RoleGet"
ROLE_LIST = b"/etcdserverpb.Auth/RoleList"
ROLE_DELETE = b"/etcdserverpb.Auth/RoleDelete"
ROLE_GRANT_PERMISSION = b"/etcdserverpb.Auth/RoleGrantPermission"
ROLE_REVOKE_PERMISSION = b"/etcdserverpb.Auth/RoleRevokePermission"

REQUIRE_LEADER: Metadata = ((b"hasleader", b"true"),)
"""Metadata that makes a request fail, instead of wait, while the cluster has no leader."""
CHECKS_HISTORY = (b"petcd-checks-history", b"true")
"""Asks petcd's gRPC proxy to end a watch stream after an outage of the cluster, instead of resuming
it. The cluster may have been restored, which the client checks when it reconnects."""
