"""Role-based access control (RBAC): users, roles and permissions as a replicated state machine.

    access           the permissions that each kind of request requires
    errors           the reasons for rejecting a request
    identity         the authenticated user of a request
    inverted_ranges  etcd's decision for a range whose end is not above its start
    key_ranges       sets of key ranges, and whether a set covers a range
    password_hashes  the format of stored password hashes
    permissions      the combined permissions of one user's roles
    simple_tokens    the tokens of logged-in users
    store            users and roles in etcd's buckets, changed by Raft entries

This package does not verify passwords or JWTs, and reads no clock. The member that receives a
request authenticates the client, and puts the user name and the current auth revision into the Raft
entry.
"""

from petcd.core.auth.access import AccessRules as AccessRules
from petcd.core.auth.errors import AuthError as AuthError
from petcd.core.auth.identity import Identity as Identity
from petcd.core.auth.store import AuthStore as AuthStore
