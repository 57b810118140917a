"""petcd and etcd 3.5.1 with authentication, where each user sends its own requests.

Where etcd 3.5.1 does not check all permissions that a request needs, each permission is probed
separately. petcd must deny the request if etcd denies any probe.
"""

import contextlib
from collections import deque
from collections.abc import Callable

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.endpoint import parse_endpoint
from petcd.transport.grpc_status import status_message
from petcd.wire import auth as a
from petcd.wire.codec import Message
from petcd.wire.kv import RangeRequest, RangeResponse, TxnResponse
from petcd.wire.lease import LeaseTimeToLiveRequest, LeaseTimeToLiveResponse
from petcd.wire.watch import WatchCancelRequest, WatchRequest, WatchResponse
from tests.support.comparison.peers import CALL_TIMEOUT_S, Answer, Peer
from tests.support.comparison.random_access import (
    AUTH,
    KEEP_ALIVE,
    NO_RANGES,
    NOBODY,
    PASSWORD,
    ROOT,
    WATCH,
    Needs,
    auth_step,
    question,
    unasked,
)
from tests.support.comparison.random_histories import LEASES, Step, comparable
from tests.support.comparison.server_pair import Pair

DENIED = 7, "etcdserver: permission denied"
NO_USER = 3, "etcdserver: user name is empty"
INVALID_TOKEN = 16, "etcdserver: invalid auth token"
# As later versions say it, and as 3.5.1 does.
OLD_REVISION = (
    (3, "etcdserver: revision of auth store is old"),
    (2, "auth: revision in header is old"),
)
INVALID_CHANGE = 3, "etcdserver: invalid auth management"
# How etcd says so for maintenance.
BARE_DENIED = 2, "auth: permission denied"
STREAMS = (WATCH, KEEP_ALIVE)
CHANGES_OF_USERS = [f"{AUTH}{name}" for name in ("UserAdd", "UserDelete", "UserChangePassword")]
# petcd delays logins from an address with more failures than this.
FAILED_LOGINS_MAX = 10
WATCHES_MAX = 3


class OpenWatches:
    """Watches on petcd, which must stay open while their users may read the watched range."""

    def __init__(self, peer: Peer) -> None:
        self._channel = Channel(endpoints=[parse_endpoint(f"127.0.0.1:{peer.server.port}")])
        self._open: deque[tuple[Step, Stream]] = deque()
        self.ended = 0
        self.close = self._channel.close

    def begin(self, step: Step, token: str) -> WatchResponse:
        metadata = [(b"token", token.encode())] if token else []
        stream = self._channel.stream(WATCH.encode(), metadata)
        stream.send(step.request.encode())
        answer = WatchResponse.decode(stream.receive(CALL_TIMEOUT_S) or b"")
        if answer.canceled:
            stream.cancel()
        else:
            self._open.append((step, stream))
            if len(self._open) > WATCHES_MAX:
                self._cancel(*self._open.popleft())
        return answer

    def check(self, may_read: Callable[[Step], bool]) -> None:
        """Check the watches after a permission change. Denied watches have a second to close."""
        for step, stream in list(self._open):
            if not may_read(step):
                assert _last_word(stream, 1.0).cancel_reason == DENIED[1], step
                stream.cancel()
                self._open.remove((step, stream))
                self.ended += 1

    def _cancel(self, step: Step, stream: Stream) -> None:
        """It must still be there."""
        stream.send(WatchRequest(cancel_request=WatchCancelRequest(watch_id=0)).encode())
        assert _last_word(stream, CALL_TIMEOUT_S).cancel_reason == "", step
        stream.cancel()


def _last_word(stream: Stream, timeout_s: float) -> WatchResponse:
    while True:
        response = WatchResponse.decode(stream.receive(timeout_s) or b"")
        if response.canceled:
            return response


class PairWithUsers(Pair):
    """Sends each request as its user, who logs in when that is needed; with a `secret`, the name of
    a file, for a signed token."""

    def __init__(self, secret: str = "") -> None:
        signed = ("--auth-token", f"jwt,sign-method=HS256,priv-key={secret}") if secret else ()
        super().__init__("--bcrypt-cost", "4", *signed)
        self._is_signing = bool(secret)
        self.enabled = False
        self.refused = self.renewed = 0
        self._tokens: dict[str, tuple[str, str]] = {}  # of petcd and of etcd, of who has logged in
        self._failed_logins = 0
        self.watches = OpenWatches(self.petcd)
        closing = contextlib.ExitStack()
        closing.callback(self.close)
        closing.callback(self.watches.close)
        self.close = closing.close

    def both(self, step: Step) -> tuple[object, object]:
        self.last: Message | None = None
        if self.enabled and not any(self._tokens_of(step.who)):
            petcd = self.ask(self.petcd, step)
            # What is wrong with a request itself may be said first.
            is_told = petcd == NO_USER or petcd[0] == 0
            return (petcd, NO_USER) if is_told else self._ask_both(step)
        if step.path == f"{AUTH}RoleGrantPermission":
            permission = step.request.perm
            if (permission.key, permission.range_end) in NO_RANGES:
                may = not self.enabled or self._allows(step.who, Needs(root=True))
                return self.ask(self.petcd, step), INVALID_CHANGE if may else DENIED
        if not self.enabled:
            return self._ask_both(step)
        needs = unasked(step, self._keys_of_lease, LEASES)
        if needs is not None and not self._allows(step.who, needs):
            self.refused += 1
            petcd = self.ask(self.petcd, step)
            if petcd == DENIED or petcd[0] == 0:
                return petcd, DENIED
        petcd, etcd = self._ask_both(step)
        if etcd == BARE_DENIED:
            etcd = DENIED
        self.refused += etcd == DENIED
        self._learn_tokens(step)
        if step.path.startswith(AUTH) and self.last is not None:
            if self._is_signing:
                self._compare_old_tokens()
            changed = step.request.name if step.path.endswith("UserChangePassword") else None
            self.watches.check(lambda watch: watch.who != changed and self._may_watch(watch))
        return petcd, etcd

    # -- asking -----------------------------------------------------------------------------------

    def _ask_both(self, step: Step) -> tuple[object, object]:
        if step.path in STREAMS:
            return self.ask(self.petcd, step), self.ask(self.etcd, step)
        petcd, etcd = self._call(self.petcd, step), self._call(self.etcd, step)
        self.last = etcd.message
        return comparable(step, *petcd), comparable(step, *etcd)

    def _call(self, peer: Peer, step: Step) -> Answer:
        token = self._tokens_of(step.who)[peer is self.etcd]
        return peer.call(step.path, step.request, step.response, token)

    def begin(self, peer: Peer, step: Step) -> Callable[[], Answer]:
        """Send a call to one server. The returned function waits for the response."""
        token = self._tokens_of(step.who)[peer is self.etcd]
        return peer.begin(step.path, step.request, step.response, token)

    def ask(self, peer: Peer, step: Step) -> tuple:
        """One server's response, normalized for comparison."""
        token = self._tokens_of(step.who)[peer is self.etcd]
        if step.path == WATCH and peer is self.petcd:
            return _of_watch(self.watches.begin(step, token))
        if step.path not in STREAMS:
            return comparable(step, *self._call(peer, step))
        stream = peer.stream(step.path, step.response, token, CALL_TIMEOUT_S)
        stream.send(step.request)
        answer = next(iter(stream), None)
        if answer is None:
            return stream.ended()
        stream.cancel()
        return _of_watch(answer) if step.path == WATCH else (0, "", answer.TTL)

    # -- users ------------------------------------------------------------------------------------

    def _tokens_of(self, who: str) -> tuple[str, str]:
        """Empty for anonymous and unknown users."""
        if not self.enabled or who == NOBODY:
            return "", ""
        if who not in self._tokens:
            request = a.AuthenticateRequest(name=who, password=PASSWORD)
            path = f"{AUTH}Authenticate"
            petcd, etcd = (
                peer.call(path, request, a.AuthenticateResponse) for peer in (self.petcd, self.etcd)
            )
            assert petcd[:2] == etcd[:2], (who, petcd, etcd)
            if petcd.message is None or etcd.message is None:
                self._failed_logins += 1
                self._tokens[who] = "", ""  # until the user is there
            else:
                self._tokens[who] = petcd.message.token, etcd.message.token
        return self._tokens[who]

    def _learn_tokens(self, step: Step) -> None:
        """The tokens of a changed user must be invalid on both servers."""
        if self.last is None or step.path not in CHANGES_OF_USERS:
            return
        user = step.request.name
        if any(self._tokens.get(user, "")) and not self._is_signing:
            old = Step("/etcdserverpb.KV/Range", RangeRequest(key=b"a"), RangeResponse, user)
            assert self.ask(self.petcd, old) == self.ask(self.etcd, old) == INVALID_TOKEN
        self._tokens.pop(user, None)
        if step.path == f"{AUTH}UserDelete" and self._failed_logins == FAILED_LOGINS_MAX:
            self._tokens[user] = "", ""

    def _compare_old_tokens(self) -> None:
        """The next auth change invalidates a JWT, except for requests that touch no keys."""
        for who in [who for who, tokens in self._tokens.items() if any(tokens)]:
            keys = Step("/etcdserverpb.KV/Range", RangeRequest(key=b"a"), RangeResponse, who)
            petcd, etcd = self._ask_both(keys)
            assert (petcd in OLD_REVISION) == (etcd in OLD_REVISION), (who, petcd, etcd)
            petcd, etcd = self._ask_both(
                auth_step("UserList", a.AuthUserListRequest())._replace(who=who)
            )
            assert petcd == etcd, who
            if self.ask(self.petcd, keys) in OLD_REVISION:
                self.renewed += 1
                del self._tokens[who]

    # -- permissions ------------------------------------------------------------------------------

    def _keys_of_lease(self, lease: int) -> list[bytes]:
        request = LeaseTimeToLiveRequest(ID=lease, keys=True)
        path = "/etcdserverpb.Lease/LeaseTimeToLive"
        if not lease:
            return []
        answer = self.etcd.call(path, request, LeaseTimeToLiveResponse, self._tokens_of(ROOT)[1])
        return answer.message.keys

    def _may_watch(self, step: Step) -> bool:
        needs = unasked(step, self._keys_of_lease, LEASES)
        assert needs is not None
        return self._allows(step.who, needs)

    def _allows(self, who: str, needs: Needs) -> bool:
        """Whether etcd gives the user each of these permissions."""
        token = self._tokens_of(who)[1]
        if needs.root:
            path = f"{AUTH}UserList"
            return (
                self.etcd.call(path, a.AuthUserListRequest(), a.AuthUserListResponse, token)[0] == 0
            )
        answer = self.etcd.call("/etcdserverpb.KV/Txn", question(needs), TxnResponse, token)
        assert answer[:2] in ((0, ""), DENIED, NO_USER), answer
        return answer.code == 0


def _of_watch(answer: WatchResponse) -> tuple[int, str]:
    """Convert a rejected watch to an error response."""
    reasons = {text: (code, text) for code, text in (DENIED, NO_USER)}
    return reasons.get(status_message(answer.cancel_reason), (0, answer.cancel_reason))


def turn_on(pair: PairWithUsers) -> None:
    """In the wrong order first."""
    for step in (
        auth_step("UserDelete", a.AuthUserDeleteRequest(name=ROOT)),
        auth_step("AuthEnable", a.AuthEnableRequest()),
        auth_step("UserAdd", a.AuthUserAddRequest(name=ROOT, password=PASSWORD)),
        auth_step("AuthEnable", a.AuthEnableRequest()),
        auth_step("UserGrantRole", a.AuthUserGrantRoleRequest(user=ROOT, role=ROOT)),
        auth_step("AuthEnable", a.AuthEnableRequest()),
    ):
        petcd, etcd = pair.both(step)
        assert petcd == etcd, step
    pair.enabled = True
