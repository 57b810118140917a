"""Generates log entries from a few keys, leases, users and members, so that they often conflict."""

from collections.abc import Callable
from functools import partial
from random import Random

from petcd.base.steps import STEP_REQUESTS
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.kinds import kind_of_petcd
from petcd.core.cluster.membership import promotion
from petcd.core.lease.attached_keys import LIST_KEYS_MAX
from petcd.core.lease.lessor import TTL_S_MAX
from petcd.core.member import apply as fields
from petcd.core.member import user_requests as auth_fields
from petcd.core.member.apply import Applier
from petcd.core.member.bare_requests import bare_publication
from petcd.core.member.publishing import PublishRequest
from petcd.core.member.v2.expiry import LEASE_BASE
from petcd.core.raft.types import ConfChange, ConfChangeType
from petcd.wire import auth, kv, lease, membership
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from petcd.wire.stepwise import LIGHT_BYTES
from petcd.wire.v2request import Request

PATHS = ("/", "/a", "/a/b", "/a/b/c", "/a/_hidden", "/d", "/d/é")
KEYS = (*(path.encode() for path in PATHS), b"/a/", b"/d/\xff", b"plain")
RANGES = ((b"/a", b"/b"), (b"/a/", b"/a0"), (b"\0", b"\0"), (b"/d", b""), (b"/a/b", b""))
MEMBER_IDS = (1, 2, 3, 4, 5, 6)
SECOND_NS = 10**9
UNKNOWN_REQUEST = 1999
PADDING = b"\xf8\x07\x00" * LIGHT_BYTES  # an unknown field, many times
Entry = bytes | ConfChange


class Entries:
    """Draws the entries of one run. `state` has applied all entries that were drawn so far."""

    def __init__(self, random: Random, state: Applier) -> None:
        self._random, self._state = random, state
        self._request_id = 0
        weights: dict[Callable[[], Entry], float] = {
            self._put: 4,
            self._delete: 1,
            self._txn: 2,
            self._compaction: 0.4,
            self._lease: 3,
            self._v2: 10,
            self._v2_sequence: 0.3,
            self._alarm: 0.3,
            self._users: 2,
            self._conf_change: 1,
            self._publication: 1,
            self._other: 0.5,
        }
        self._kinds = list(weights)
        self._weights = [weight * random.choice((0.1, 1, 1, 3)) for weight in weights.values()]
        self._prepared = self._enabling_auth() if self._happens(0.4) else []

    def draw(self) -> Entry:
        """Return the next entry."""
        self._request_id += 1
        if self._prepared:
            return self._wrap(*self._prepared.pop(0))
        if (alarms := self._state.alarms.get(AlarmType.NONE)) and self._happens(0.15):
            is_repeated = self._request_id % 8 == 0
            action = AlarmAction.ACTIVATE if is_repeated else AlarmAction.DEACTIVATE
            return self._alarm_request(action, alarms[0].alarm)
        return self._random.choices(self._kinds, self._weights)[0]()

    def _happens(self, probability: float) -> bool:
        return self._random.random() < probability

    def _wrap(self, field: int, request: Message) -> bytes:
        body = request.encode() + (PADDING if self._happens(0.01) else b"")
        user = self._random.choice(("root", "root", "root", "ann", "ann", ""))
        revision = max(0, self._state.users.revision - self._happens(0.05))
        return internal_request(self._request_id, field, body, user, revision)

    def _revision(self) -> int:
        return max(1, self._state.store.revision + self._random.randint(-6, 1))

    def _lease_id(self) -> int:
        """Return an existing lease, a missing one, or the ID that the next v2 write would take."""
        others = (0, 1, -1, LEASE_BASE | self._state.store.revision + 1)
        return self._random.choice((*self._state.lessor.leases(), *others))

    def _put_request(self) -> kv.PutRequest:
        request = kv.PutRequest(key=self._random.choice(KEYS), prev_kv=self._happens(0.2))
        request.ignore_value, request.ignore_lease = self._happens(0.1), self._happens(0.1)
        request.value = b"" if request.ignore_value else self._random.choice((b"x", b"y"))
        request.lease = 0 if request.ignore_lease or self._happens(0.5) else self._lease_id()
        return request

    def _delete_request(self) -> kv.DeleteRangeRequest:
        key, end = self._random.choice(RANGES)
        return kv.DeleteRangeRequest(key=key, range_end=end, prev_kv=self._happens(0.3))

    def _put(self) -> Entry:
        return self._wrap(fields.PUT, self._put_request())

    def _delete(self) -> Entry:
        return self._wrap(fields.DELETE_RANGE, self._delete_request())

    def _txn(self) -> Entry:
        if self._happens(0.5):
            count = LIST_KEYS_MAX + 2 if self._happens(0.06) else self._random.randint(1, 5)
            put = partial(kv.PutRequest, value=b"x", lease=self._lease_id() * self._happens(0.7))
            puts = [kv.RequestOp(request_put=put(key=b"/a/%d" % n)) for n in range(count)]
            return self._wrap(fields.TXN, kv.TxnRequest(success=puts))
        key, end = self._random.choice(RANGES)
        read = kv.RequestOp(request_range=kv.RangeRequest(key=key, range_end=end, limit=9))
        request = kv.TxnRequest(
            compare=[kv.Compare(key=key, range_end=end, version=self._random.randrange(2))],
            success=[kv.RequestOp(request_put=self._put_request()), read],
            failure=[read, kv.RequestOp(request_delete_range=self._delete_request())],
        )
        return self._wrap(fields.TXN, request)

    def _compaction(self) -> Entry:
        return self._wrap(fields.COMPACTION, kv.CompactionRequest(revision=self._revision()))

    def _lease(self) -> Entry:
        lease_id, ttl_s = self._lease_id(), self._random.choice((0, 5, TTL_S_MAX, TTL_S_MAX + 1))
        checkpoint = lease.LeaseCheckpoint(ID=lease_id, remaining_TTL=self._random.randrange(3))
        return self._one_of(
            *[(fields.LEASE_GRANT, lease.LeaseGrantRequest(ID=lease_id, TTL=ttl_s))] * 2,
            (fields.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=lease_id)),
            (fields.LEASE_CHECKPOINT, lease.LeaseCheckpointRequest(checkpoints=[checkpoint])),
        )

    def _one_of(self, *requests: tuple[int, Message]) -> Entry:
        return self._wrap(*self._random.choice(requests))

    def _v2(self) -> Entry:
        random, happens = self._random, self._happens
        now_ns = (1_900_000_000 + self._request_id) * SECOND_NS
        [method] = random.choices(("PUT", "DELETE", "POST", "SYNC", "QGET"), (20, 8, 2, 3, 0.3))
        path = ("/0" if happens(0.01) else "/1") + random.choice((*PATHS, "/../d/../a"))
        request = Request(Method=method, Path=path, Val=random.choice(("", "x", "y")))
        if method == "SYNC" or happens(0.8):
            request.Dir, request.Recursive = happens(0.3), happens(0.4)
            request.Refresh = happens(0.1) or None
            request.PrevExist = random.choice((None, None, True, False))
            request.PrevValue = "x" * happens(0.1)
            request.PrevIndex = self._revision() * happens(0.1)
            request.Time = now_ns * happens(0.95)
            request.Expiration = (now_ns + random.randint(-1, 40) * SECOND_NS) * happens(0.5)
        return self._wrap(fields.V2, request)

    def _v2_sequence(self) -> Entry:
        """Create a directory with a TTL, and prepare requests of both APIs that depend on it."""
        random, now_ns = self._random, (1_900_000_000 + self._request_id) * SECOND_NS
        directory = partial(Request, Path="/1/e", Dir=True, Time=now_ns)
        lease_id = LEASE_BASE | self._state.store.revision + 1
        puts = [kv.PutRequest(key=b"/e/%d" % n) for n in range(STEP_REQUESTS + 2)]
        following: list[tuple[int, Message]] = [
            (fields.TXN, kv.TxnRequest(success=[kv.RequestOp(request_put=put) for put in puts])),
            (fields.PUT, kv.PutRequest(key=b"plain", lease=lease_id)),
            (fields.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=lease_id)),
            (fields.V2, directory(Method="DELETE")),
        ]
        self._prepared = random.sample(following, 2)
        self._prepared.append((fields.V2, directory(Method="DELETE", Recursive=True)))
        return self._wrap(fields.V2, directory(Method="PUT", Expiration=now_ns + 9 * SECOND_NS))

    def _alarm(self) -> Entry:
        return self._alarm_request(self._random.choice((0, 1, 1, 1, 2)), self._random.randrange(3))

    def _alarm_request(self, action: int, alarm: int) -> Entry:
        return self._wrap(fields.ALARM, AlarmRequest(action=action, memberID=1, alarm=alarm))

    def _enabling_auth(self) -> list[tuple[int, Message]]:
        requests: list[tuple[int, Message]] = []
        for user, role in (("root", "root"), ("ann", "guest")):
            requests += [
                (auth_fields.USER_ADD, auth.AuthUserAddRequest(name=user, hashedPassword="eA==")),
                (auth_fields.ROLE_ADD, auth.AuthRoleAddRequest(name=role)),
                (auth_fields.USER_GRANT_ROLE, auth.AuthUserGrantRoleRequest(user=user, role=role)),
            ]
        return [*requests, (auth_fields.AUTH_ENABLE, auth.AuthEnableRequest())]

    def _users(self) -> Entry:
        key, end = self._random.choice(RANGES)
        permission = auth.Permission(permType=self._random.randrange(3), key=key, range_end=end)
        grant = auth.AuthRoleGrantPermissionRequest(name="guest", perm=permission)
        revoke = auth.AuthRoleRevokePermissionRequest(role="guest", key=key, range_end=end)
        return self._one_of(
            *self._enabling_auth(),
            *[(auth_fields.ROLE_GRANT_PERMISSION, grant)] * 6,
            (auth_fields.ROLE_REVOKE_PERMISSION, revoke),
            (auth_fields.ROLE_DELETE, auth.AuthRoleDeleteRequest(role="guest")),
            (auth_fields.USER_DELETE, auth.AuthUserDeleteRequest(name="ann")),
            (auth_fields.AUTH_DISABLE, auth.AuthDisableRequest()),
        )

    def _conf_change(self) -> Entry:
        member_id, host = self._random.choices(MEMBER_IDS, k=2)
        info = partial(MemberInfo, member_id, (f"http://m{host}:2380",))
        changes = (
            (ConfChangeType.ADD_NODE, info().to_json()),
            (ConfChangeType.ADD_LEARNER_NODE, info(is_learner=True).to_json()),
            (ConfChangeType.ADD_NODE, promotion(member_id)),
            (ConfChangeType.UPDATE_NODE, info().to_json()),
            (ConfChangeType.REMOVE_NODE, b""),
        )
        kind, context = self._random.choice(changes)
        return ConfChange(kind, member_id, context, self._request_id << 8)

    def _publication(self) -> Entry:
        request = PublishRequest(
            member_ID=self._random.choice(MEMBER_IDS),
            member_attributes=membership.Attributes(name="m", client_urls=["http://m:2379"]),
            petcd_version=self._random.choice(("", "0.1.0", *[kind_of_petcd("0.4.0")] * 2)),
            wants_others=self._happens(0.2),
        )
        if self._happens(0.3):
            return bare_publication(self._request_id, request)
        return self._wrap(fields.CLUSTER_MEMBER_ATTR_SET, request)

    def _other(self) -> Entry:
        version = self._random.choice(("3.5.0", "3.6.0", "3.7.0"))
        if self._happens(0.5):
            attributes = [("/0/members/1/attributes", value) for value in ("[]", "{")]
            path, value = self._random.choice((("/0/version", version), ("/1/a", ""), *attributes))
            method = self._random.choice(("PUT", "PUT", "DELETE"))
            return Request(ID=self._request_id, Method=method, Path=path, Val=value).encode()
        downgrade = membership.DowngradeInfoSetRequest(enabled=self._happens(0.5), ver=version)
        return self._one_of(
            (fields.CLUSTER_VERSION_SET, membership.ClusterVersionSetRequest(ver=version)),
            (fields.DOWNGRADE_INFO_SET, downgrade),
            (UNKNOWN_REQUEST, downgrade),
        )
