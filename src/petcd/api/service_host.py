"""What the services ask of the process they run in.

The services translate; the host owns the loop, the log and the member. The seam is callbacks, not
coroutines: an outcome belongs to a batch of hundreds, and one plain call each is what a batch can
afford.
"""

from collections.abc import Callable, Generator, Iterable, Sequence
from typing import Any, Protocol

from petcd.auth import Identity
from petcd.auth.store import Login
from petcd.member import Member
from petcd.transport.http2.call import UnaryCall
from petcd.wire.kv import RangeRequest

# Called as finish(context, outcome) once the request is applied, refused or timed out.
# The outcome of a refusal is an exception.
Finish = Callable[[Any, object], None]


class Export(Protocol):
    """A snapshot file on its way to a client."""

    @property
    def size_bytes(self) -> int:
        """Its size, known before it is read."""
        ...

    @property
    def digest(self) -> bytes:
        """Its SHA-256, once all of it is read."""
        ...


class Maintenance(Protocol):
    """Work on the backend that takes longer than a turn of the loop."""

    # Told how long each HashKV took.
    hash_kv_durations_s: Callable[[float], None]

    def in_use_bytes(self) -> int:
        """Bytes in use in the backend."""
        ...

    def file_bytes(self) -> int:
        """Size of the backend's file."""
        ...

    def when_compacted(self, revision: int, done: Callable[[], None]) -> None:
        """Call back when rows below the revision are gone and the backend is on disk."""
        ...

    def hash_all(self, finish: Finish, context: Any) -> None:
        """Hash of all buckets, off the loop: the outcome is (hash, current revision)."""
        ...

    def export(self, finish: Finish, context: Any) -> None:
        """Make a snapshot file, off the loop; the outcome is an Export, for `end_export`."""
        ...

    def read_export(self, export: Any, size: int, finish: Finish, context: Any) -> None:
        """Read on, off the loop; the outcome is the next bytes, at least one and at most `size`.

        One call at a time, and none behind the end."""
        ...

    def end_export(self, export: Any) -> None:
        """Let an export's file go."""
        ...

    def defragment(self, finish: Finish, context: Any) -> None:
        """Compact the backend's file in the background; the outcome is None."""
        ...


class MemberChanges(Protocol):
    """Changes of the cluster's members and of its leader.

    The outcome is the list of members (MemberInfo) after the change, or an exception.
    """

    def add(self, peer_urls: Sequence[str], is_learner: bool, finish: Finish, context: Any) -> None:
        """Add a member; the outcome is (the new member, all members)."""
        ...

    def remove(self, member_id: int, finish: Finish, context: Any) -> None:
        """Remove a member."""
        ...

    def update(
        self, member_id: int, peer_urls: Sequence[str], finish: Finish, context: Any
    ) -> None:
        """Change the peer URLs of a member."""
        ...

    def promote(self, member_id: int, finish: Finish, context: Any) -> None:
        """Make a learner a voter."""
        ...

    def move_leader(self, to: int, finish: Finish, context: Any) -> None:
        """Hand the lead to another member; the outcome is None."""
        ...


class Leases(Protocol):
    """What only the leader knows of leases, wherever it is asked."""

    def renew(self, lease_id: int, finish: Finish, context: Any) -> None:
        """Start the lease's time again; the outcome is its time to live, 0 when it is gone."""
        ...

    def time_to_live(self, lease_id: int, keys: bool, finish: Finish, context: Any) -> None:
        """The outcome is ((seconds left, seconds granted), keys if asked) or LeaseNotFound."""
        ...


class PasswordLogin(Protocol):
    """Somebody who gives a password. `address` is the client's, `host:port`."""

    name: str
    password: str

    @property
    def address(self) -> str: ...

    @property
    def has_ended(self) -> bool:
        """Whether nobody waits for the outcome any more."""
        ...

    def checked(self, refusal: Exception | None, revision: int) -> None:
        """The password is right, as of this revision of users and roles, or it is refused."""
        ...


class Logins(Protocol):
    """Who may log in, and whose a token is."""

    def check(self, login: PasswordLogin) -> None:
        """Compare the password, beside the loop unless it is known to be right."""
        ...

    def gather(self, propose: Callable[[], None]) -> None:
        """Call it now, or soon together with others: each login is an entry in the log."""
        ...

    def spread(self, answer: Callable[[], None]) -> None:
        """Call it soon. Many answers at once would hold up the requests of others."""
        ...

    def letters(self) -> str:
        """The random part of a new token, for the log; empty when tokens are signed."""
        ...

    def issue(self, user: str, login: Login) -> str:
        """The token of a user whose login was applied. Raises LoginFailed."""
        ...

    def identity(self, token: str) -> Identity:
        """Whose token this is. Raises InvalidToken; a simple token of another member is known here
        once a confirmed read may be served."""
        ...


class Callers(Protocol):
    """Who calls, and whether they may, while authentication is on: see `petcd.api.v3.callers`."""

    @property
    def are_checked(self) -> bool:
        """Whether it is on; the others are not to be asked before."""
        ...

    def who(self, call: UnaryCall) -> Identity:
        """The user behind a call. Raises an AuthRefused."""
        ...

    def why_not(self, call: UnaryCall, check: Callable[..., None], *what: Any) -> Exception | None:
        """The refusal of `check(user, *what)`, None when it is allowed."""
        ...

    def were_others(self, call: UnaryCall, outcome: object) -> bool:
        """Whether a write is to be asked for anew: users have changed before it was applied."""
        ...

    def admit(
        self,
        call: UnaryCall,
        check: Callable[[Identity], None],
        go_on: Callable[[], None],
        refuse: Callable[[Exception], None],
    ) -> None:
        """Call one of the two, now or once it is certain."""
        ...


class OldMembers(Protocol):
    """Members that must not be there while authentication is on."""

    def find(self, finish: Finish, context: Any) -> None:
        """The outcome is None, or MemberTooOld for the first one."""
        ...


class Host(Protocol):
    """The running member as the services see it."""

    member: Member
    maintenance: Maintenance
    member_changes: MemberChanges
    leases: Leases
    logins: Logins
    callers: Callers
    old_members: OldMembers
    header_prefix: bytes
    max_request_bytes: int
    max_txn_ops: int
    # What is left of the quota, looked up once a turn; a write that costs this much is refused.
    headroom_bytes: int
    # The quota on bytes in use; below 0: none.
    quota_bytes: int

    @property
    def expects_leader(self) -> bool:
        """Whether the leader has handed over, and the next one will be heard of at any moment."""
        ...

    def next_request_id(self) -> int:
        """A request id that is unique in the cluster and over restarts."""
        ...

    def propose(self, request_id: int, data: bytes, finish: Finish, context: Any) -> None:
        """Put an encoded internal request into the log and call back with its outcome."""
        ...

    def next_request_ids(self, count: int) -> int:
        """The first of so many request ids that count up."""
        ...

    def propose_each(
        self, first_id: int, payloads: list[bytes], finish: Finish, contexts: Iterable[Any]
    ) -> None:
        """`propose` for requests whose ids count up."""
        ...

    def forget_each(self, first_id: int, count: int) -> None:
        """Nobody waits for the outcomes of these requests any more."""
        ...

    def read(self, serve: Callable[[Any, object], None], context: Any) -> None:
        """Call serve(context, None) as soon as a linearizable read may be served.

        The second argument is an exception when it may not.
        """
        ...

    def hash_password(self, password: str, finish: Finish, context: Any) -> None:
        """Hash a password as it is stored, beside the loop; the outcome is the hash."""
        ...

    def monotonic_s(self) -> float:
        """The clock that leases are measured with."""
        ...

    def range_ended(self, started_s: float, request: RangeRequest, response_bytes: int) -> None:
        """A range that began then (`monotonic_s`) is answered: a warning if it took too long."""
        ...

    def raise_nospace(self) -> None:
        """Propose the NOSPACE alarm for this member, unless that is under way."""
        ...

    def drive(self, steps: Generator[object, None, Any], done: Finish, context: Any) -> None:
        """Run sliced work on the loop, in turns with other work; done gets its return value."""
        ...
