"""Keeps user and role names that would crash an etcd member out of the Raft log.

etcd 3.7 crashes on a log entry with a string that is not UTF-8, and again at every restart. Such a
member can be part of a cluster of any version. A name enters the log in a change of users or roles,
in a login, and in the header of every entry that the user proposes. The v2 API replaces
invalid bytes in names, so only the v3 API needs this check.
"""

from petcd.api.service_host import Host


def crashes_etcd(host: Host, name: str) -> bool:
    """Whether a log entry with this user or role name could crash an etcd member."""
    if name.isascii():
        return False
    try:
        name.encode()
    except UnicodeEncodeError:
        membership = host.member.membership
        return membership.has_started_etcd or membership.etcd_version >= (3, 7)
    return False
