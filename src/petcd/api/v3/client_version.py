"""The responses that depend on the version of the client.

etcd's Go client and petcd's client declare their minor version in the metadata of every call. The
Go client supports only servers that are at most one minor version older than itself, whereas petcd
serves the RPCs of every version, whatever the cluster version is.

Source: `checkVersion` and `isSafeRetry` in etcd 3.7's client/v3.
"""

from petcd.core.cluster.versions import NEWEST, RELEASES, Minor, major_minor
from petcd.transport.http2.call import Call


def client_version(call: Call) -> Minor | None:
    """Return the version that the client declares, or None if it declares no valid version."""
    text = call.metadata().get(b"client-api-version", b"").decode("ascii", "replace")
    return major_minor(f"{text}.0") or major_minor(text)


def status_version(*, in_effect: Minor, client: Minor | None) -> str:
    """Return the version for a Status response: the lowest that `RejectOldCluster` accepts.

    The result is never below the version in effect. A client that declares no version gets the
    version in effect, because every Go client that would reject that version declares its own.

    The option protects a client from a server that lacks its RPCs, and petcd has them. The response
    equals that of a newer etcd in a cluster that is not upgraded yet: `storageVersion` remains the
    version in effect. Raising the cluster version instead would lock out etcd 3.5 members and
    change the snapshots. Peers, Patroni and APISIX read `/version`, which does not depend on the
    client. kube-apiserver reads Status, but treats all versions since 3.5.13 alike.
    """
    major, minor = client or in_effect
    return RELEASES[min(max(in_effect, (major, minor - 1)), NEWEST)]
