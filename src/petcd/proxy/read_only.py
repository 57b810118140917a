"""The gRPC methods that `--proxy readonly` forwards. Every transaction counts as a write."""

from petcd.proxy.grpc.rewriting import Rejected, Rewriting, unchanged, unchanged_methods
from petcd.wire.maintenance import AlarmAction, AlarmRequest

READ_ONLY_REJECTION = "httpproxy: this proxy is read-only"


def _list_alarms_only(message: bytes) -> bytes:
    if AlarmRequest.decode(message).action != AlarmAction.GET:
        raise Rejected(READ_ONLY_REJECTION)
    return message


READING = unchanged_methods(
    {
        "etcdserverpb.KV": "Range RangeStream",
        "etcdserverpb.Watch": "Watch",
        "etcdserverpb.Lease": "LeaseTimeToLive LeaseLeases",
        "etcdserverpb.Cluster": "MemberList",
        "etcdserverpb.Maintenance": "Status Hash HashKV Snapshot",
        "etcdserverpb.Auth": "Authenticate AuthStatus UserGet UserList RoleGet RoleList",
        "v3electionpb.Election": "Leader Observe",
        "petcd.Usage": "Usage Top",
        "grpc.health.v1.Health": "Check Watch",
    }
) | {b"/etcdserverpb.Maintenance/Alarm": Rewriting(_list_alarms_only, unchanged)}
