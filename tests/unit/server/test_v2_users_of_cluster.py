"""v2 writes at a follower, with permissions that change while a write is in flight."""

import pytest

from petcd.api.v2.endpoints import V2Endpoints
from petcd.core.member import user_requests as log_fields
from petcd.transport.http import HttpRequest
from petcd.wire import auth as a
from petcd.wire.fast.hot import internal_request
from tests.unit.server.test_v2_growing import FORM, Answer

READWRITE = a.PermissionType.READWRITE


class Members:
    """Three members. ann authenticates with a certificate, and has the role `some`."""

    def __init__(self, cluster) -> None:
        self.cluster = cluster
        cluster.run(2.0)
        self.follower = cluster.followers()[0]
        engine = cluster[self.follower].engine
        self.users = engine.member.applier.users
        self._endpoints = V2Endpoints(
            host=engine.runtime,
            watchers=engine.watches.listeners.v2,
            listings=engine.watches.listeners.listings,
            clock_ns=lambda: 10**18,
            with_certificates=True,
        )
        for name, role in (("root", "root"), ("ann", "some")):
            user = a.AuthUserAddRequest(name=name, options=a.UserAddOptions(no_password=True))
            self.change(log_fields.USER_ADD, user)
            self.change(log_fields.ROLE_ADD, a.AuthRoleAddRequest(name=role))
            grant = a.AuthUserGrantRoleRequest(user=name, role=role)
            self.change(log_fields.USER_GRANT_ROLE, grant)
        permission = a.Permission(permType=READWRITE, key=b"/ann")
        grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
        self.change(log_fields.ROLE_GRANT_PERMISSION, grant)
        done = self.change(log_fields.AUTH_ENABLE, a.AuthEnableRequest())
        cluster.run_until(lambda: done and self.users.enabled)

    def change(self, field, request) -> list[object]:
        """Ask the leader for a change, as root; the outcome comes into the list."""
        outcome: list[object] = []
        runtime = self.cluster[self.cluster.leader()].engine.runtime
        number = runtime.next_request_id()
        data = internal_request(number, field, request.encode(), "root", 1)
        runtime.propose(number, data, lambda context, what: outcome.append(what), None)
        return outcome

    def put(self, path: str, user: str) -> Answer:
        answer = Answer()
        target = f"/v2/keys{path}"
        request = HttpRequest("PUT", target, FORM, b"value=1", "", common_name=user)
        self._endpoints.handle(request, answer, ())
        return answer


@pytest.fixture
def members(in_memory_cluster) -> Members:
    return Members(in_memory_cluster("a", "b", "c"))


def test_a_write_is_retried_when_users_change_while_it_is_in_flight(members) -> None:
    revision = members.users.revision
    members.change(log_fields.ROLE_ADD, a.AuthRoleAddRequest(name="another"))
    answer = members.put("/ann", "ann")
    assert members.users.revision == revision  # the follower has not heard of it
    members.cluster.run_until(lambda: answer.status)
    assert (answer.status, answer.body["node"]["value"]) == (201, "1")


def test_a_permission_revoked_while_a_write_is_in_flight_denies_it(members) -> None:
    members.change(log_fields.ROLE_DELETE, a.AuthRoleDeleteRequest(role="some"))
    answer = members.put("/ann", "ann")
    members.cluster.run_until(lambda: answer.status)
    assert (answer.status, answer.body["errorCode"]) == (401, 110)
    assert all(node.member.store.get(b"/ann") is None for node in members.cluster.nodes.values())


def test_a_new_permission_is_honored_on_a_lagging_follower(members) -> None:
    permission = a.Permission(permType=READWRITE, key=b"/new")
    grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
    before = members.users.revision
    done = members.change(log_fields.ROLE_GRANT_PERMISSION, grant)
    members.cluster.run_until(lambda: done)
    answer = members.put("/new", "ann")
    assert members.users.revision == before
    members.cluster.run_until(lambda: answer.status)
    assert answer.status == 201
