"""The v2 auth API: users and roles under `/v2/auth`."""

from collections.abc import Mapping, Sequence

from petcd.client.v2.cluster import Cluster, checked, json_object
from petcd.client.v2.errors import InvalidResponse, Refused, UnexpectedStatus
from petcd.client.v2.exchange import Request, Response
from petcd.client.v2.members import JSON, json_body, message, texts
from petcd.client.v2.url import Url, clean_path, escape_path

Fields = dict[str, object]


class Role:
    """A role, with the path patterns that it may read and write."""

    __slots__ = ("name", "read", "write")

    def __init__(self, fields: Mapping[str, object]) -> None:
        self.name = str(fields.get("role", ""))
        permissions = fields.get("permissions")
        kv = permissions.get("kv") if isinstance(permissions, dict) else None
        kv = kv if isinstance(kv, dict) else {}
        self.read = texts(kv.get("read"))
        self.write = texts(kv.get("write"))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Role) and self._all() == other._all()

    def __hash__(self) -> int:
        return hash(self.name)

    def _all(self) -> tuple[str, list[str], list[str]]:
        return self.name, self.read, self.write


class Auth:
    """Sends requests to the v2 auth API. `until` is one deadline, in monotonic time, for all
    requests that this object sends.

    Every method raises V2Failure if it fails. If the server rejects a request, the exception is
    `Refused`, a subclass of V2Failure, with the server's reason as its message.
    """

    def __init__(self, cluster: Cluster, until: float) -> None:
        self._cluster = cluster
        self._until = until

    def _ask(self, method: str, path: str, fields: Fields | None = None) -> Response:
        """Send a request to `path`, relative to `/v2/auth/`."""

        def request(url: Url) -> Request:
            target = escape_path(clean_path(f"{url.path}/v2/auth/{path}"))
            if fields is None:
                return Request(method, target)
            return Request(method, target, json_body(fields), JSON)

        response = self._cluster.ask(request, self._until)
        if response.status not in (200, 201):
            try:
                reason = message(response.body)
            except InvalidResponse:
                raise UnexpectedStatus(response.status) from None
            raise Refused(reason)
        return response

    def is_enabled(self) -> bool:
        return json_object(self._ask("GET", "enable").body).get("enabled") is True

    def enable(self) -> None:
        self._ask("PUT", "enable")

    def disable(self) -> None:
        self._ask("DELETE", "enable")

    # -- users -------------------------------------------------------------------------------------

    def users(self) -> list[str]:
        """Return the names of all users."""
        return _names(self._ask("GET", "users"), "users", "user")

    def add_user(self, name: str, password: str) -> None:
        self._ask("PUT", f"users/{name}", _user(name, password=password))

    def remove_user(self, name: str) -> None:
        self._ask("DELETE", f"users/{name}")

    def roles_of(self, name: str) -> list[str]:
        """Return the names of a user's roles."""
        fields = json_object(checked(self._ask("GET", f"users/{name}"), 200).body)
        found = fields.get("roles") or []
        if not isinstance(found, list):
            raise InvalidResponse
        return [str(item.get("role")) if isinstance(item, dict) else str(item) for item in found]

    def grant_roles(self, name: str, roles: Sequence[str]) -> None:
        checked(self._ask("PUT", f"users/{name}", _user(name, grant=list(roles))), 200)

    def revoke_roles(self, name: str, roles: Sequence[str]) -> None:
        checked(self._ask("PUT", f"users/{name}", _user(name, revoke=list(roles))), 200)

    def change_password(self, name: str, password: str) -> None:
        checked(self._ask("PUT", f"users/{name}", _user(name, password=password)), 200)

    # -- roles -------------------------------------------------------------------------------------

    def roles(self) -> list[str]:
        """Return the names of all roles."""
        return _names(self._ask("GET", "roles"), "roles", "role")

    def add_role(self, name: str) -> None:
        self._ask("PUT", f"roles/{name}", _role(name))

    def remove_role(self, name: str) -> None:
        self._ask("DELETE", f"roles/{name}")

    def role(self, name: str) -> Role:
        return Role(json_object(checked(self._ask("GET", f"roles/{name}"), 200).body))

    def grant_path(self, name: str, path: str, read: bool, write: bool) -> Role:
        """Grant a role access to a path, and return the updated role."""
        return self._change_role(name, _role(name, grant=_permission(path, read, write)))

    def revoke_path(self, name: str, path: str, read: bool, write: bool) -> Role:
        """Revoke a role's access to a path, and return the updated role."""
        return self._change_role(name, _role(name, revoke=_permission(path, read, write)))

    def _change_role(self, name: str, fields: Fields) -> Role:
        return Role(json_object(checked(self._ask("PUT", f"roles/{name}", fields), 200).body))


def _user(name: str, **fields: object) -> Fields:
    return {"user": name, "roles": None, **fields}


def _role(name: str, **fields: object) -> Fields:
    nothing = {"kv": {"read": None, "write": None}}
    return {"role": name, "permissions": nothing, **fields}


def _permission(path: str, read: bool, write: bool) -> Fields:
    return {"kv": {"read": [path] if read else None, "write": [path] if write else None}}


def _names(response: Response, listed: str, named: str) -> list[str]:
    found = json_object(checked(response, 200).body).get(listed) or []
    if not isinstance(found, list):
        raise InvalidResponse
    return [str(item.get(named)) for item in found if isinstance(item, dict)]
