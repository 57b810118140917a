"""When a grant alone fails to lower a role's permission.

RoleGrantPermission replaces the permission on the same range only if that is the role's first
permission with this start key. Otherwise it adds a second permission, and the wider one still
applies. The server keeps this rule of etcd, because all members of a mixed cluster must store the
same roles. The console's `users.js` repeats the function below.
"""

from collections.abc import Sequence

from petcd.wire.auth import Permission, PermissionType


def needs_revoke(held: Sequence[Permission], granted: Permission) -> bool:
    """Return whether a role that holds `held` must lose the range of `granted` before the grant."""
    kept = [each for each in held if each.key == granted.key][1:]
    return granted.permType != PermissionType.READWRITE and any(
        each.range_end == granted.range_end and each.permType != granted.permType for each in kept
    )
