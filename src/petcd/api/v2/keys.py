"""/v2/keys: reads v2 nodes from the v3 store, writes through the Raft log, and serves watches.

    GET, HEAD             reads local state; with quorum=true, after a linearizable read barrier
    GET wait=true         sends headers immediately, then one event (all events with stream=true)
    PUT, POST, DELETE     proposes one Raft entry

The two most common requests have a fast path: a GET of a file (a v2 key that is not a directory)
without parameters, and a PUT whose only parameter is `value`. The `keys_request` module parses all
other requests.

While authentication is enabled, the handler checks permissions (`petcd.core.member.v2.access`)
immediately before it returns data, starts a watch or proposes a write. The member checks a write
again when it applies the Raft entry. If the write fails then because users or roles changed after
the first check, the handler retries the write.

A request counts towards its user's rate before it reads or proposes anything. Watches, deletes and
TTL refreshes are exempt. A delete or refresh whose comparison fails has only read the key, so it
counts afterwards.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from petcd.api.service_host import Applied, Host
from petcd.api.tenants.limits import TenantLimits
from petcd.api.v2.callers import Check, V2Callers
from petcd.api.v2.errors import RAFT_INTERNAL, KeysError, keys_error
from petcd.api.v2.form import (
    CHUNK_BYTES,
    URLENCODED,
    BadEscape,
    Form,
    form_of,
    form_steps,
    unescape,
)
from petcd.api.v2.go_json import LONG_BYTES, event_json, event_steps, file_json, is_long
from petcd.api.v2.keys_request import PARAMETERS, KeysRequest
from petcd.api.v2.listing import Listing
from petcd.api.v2.listings import Listings
from petcd.api.v2.responses import Responses
from petcd.api.v2.watching import Watching
from petcd.base.scheduler import Steps, Wakeup
from petcd.base.task_start import run_for
from petcd.core.auth import AuthError, Identity
from petcd.core.auth.errors import OldRevision
from petcd.core.auth.identity import NOBODY
from petcd.core.cluster.kinds import REFUSED
from petcd.core.member.apply import V2, Outcome
from petcd.core.member.errors import NoSpace, V2NotWritable
from petcd.core.member.quota import PUT_OVERHEAD_BYTES
from petcd.core.member.v2 import nodes, paths
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.errors import CompareFailed, V2Rejected
from petcd.core.member.v2.nodes import Event
from petcd.core.member.v2.watch import V2Watchers
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.wire.fast.hot import decode_kv, internal_request
from petcd.wire.fast.v2hot import plain_set
from petcd.wire.routes import LIMITED, V2_KEYS

PREFIX: Final = "/v2/keys"
_LIMITED_METHODS: Final = frozenset(
    [method for row in V2_KEYS if row.rate_limit is LIMITED for method in row.methods]
)
# Matches a request URL that has no query and whose path needs neither decoding nor cleaning.
_plain_target: Final = re.compile(r"/v2/keys((?:/[^/.%?#][^/%?#]*)+)").fullmatch
# A path of at most this many bytes cannot have more than `paths.PARTS_MAX` segments.
PLAIN_PATH_BYTES_MAX: Final = 2 * paths.PARTS_MAX
AMPERSAND: Final = 0x26
# The maximum number of cached GET response bodies. v2 clients poll the same keys repeatedly, so the
# bodies are cached until the next write.
BODIES_MAX: Final = 256
CACHED_BODY_BYTES_MAX: Final = 4096
_DONE: Final = (nodes.SET, nodes.CREATE, nodes.UPDATE, nodes.COMPARE_AND_SWAP)


class Signed(NamedTuple):
    """The authentication details of a write.

    `who` is the user who sent the write. `again` is a callback that retries the write if it failed
    because users or roles changed. `is_counted` says whether the write has counted towards the
    user's rate.
    """

    who: Identity
    again: Callable[[], None]
    is_counted: bool


# What is needed to respond to a proposed write: the responder, extra response headers, whether to
# omit the nodes from the response, and the user (None while authentication is disabled).
Context = tuple[HttpResponder, Sequence[Header], bool, Signed | None]


class Reading(NamedTuple):
    """A pending read of /v2/keys.

    It holds the request, what is needed to respond to it, and the user who sent it (`who`).
    """

    parsed: KeysRequest
    request: HttpRequest
    respond: HttpResponder
    more: Sequence[Header]
    who: Identity = NOBODY


def _is_counted(method: str, parsed: KeysRequest) -> bool:
    """Return whether a request counts towards its user's rate before the request is served."""
    is_watch = parsed.wait and not parsed.quorum
    # With POST or prevExist=false, a request creates a node even if it has the refresh parameter.
    is_refresh = bool(parsed.refresh) and method == "PUT" and parsed.prev_exist is not False
    return method in _LIMITED_METHODS and not is_watch and not is_refresh


class KeysHandler:
    """Handles requests under /v2/keys. `clock_ns` returns Unix time in nanoseconds."""

    def __init__(
        self,
        *,
        host: Host,
        callers: V2Callers,
        access: V2Access,
        watchers: V2Watchers,
        listings: Listings,
        clock_ns: Callable[[], int],
        tenants: TenantLimits | None,
    ) -> None:
        self._host = host
        self._tenants = tenants
        self._callers = callers
        self._users = callers.users
        self._access = access
        self._listings = listings
        self._view = host.member.applier.v2
        self._store = host.member.store
        self._stats = self._view.stats
        self._responses = Responses(host)
        self._watching = Watching(
            watchers=watchers,
            store=self._store,
            responses=self._responses,
            clock_ns=clock_ns,
            access=self._access,
        )
        self.recheck_permissions = self._watching.recheck_permissions
        self._clock_ns = clock_ns
        # Store the bound method, so that Python does not create a new one for every write.
        self._finish_write: Applied[Context] = self._respond_write
        self._bodies: dict[bytes, bytes] = {}
        self._bodies_revision = 0

    # -- fast paths ------- -------------------------------------------------------------------

    def handle_plain(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> bool:
        """Handle the request if a fast path applies, and return whether it was handled."""
        match = _plain_target(request.target)
        if match is None or len(match[1]) > PLAIN_PATH_BYTES_MAX:
            return False
        if self._tenants is not None and self._users.enabled:
            return False  # only the general path checks the user's request rate
        path = match[1].encode()
        if self._users.enabled:
            return request.method == "GET" and self._get_for_user(path, request, respond, more)
        if request.method == "GET":
            return self._get_plain(path, respond, more)
        if request.method == "PUT":
            return self._put_plain(path, request, respond, more)
        return False

    def _get_plain(self, path: bytes, respond: HttpResponder, more: Sequence[Header]) -> bool:
        revision = self._store.revision
        if revision != self._bodies_revision or len(self._bodies) >= BODIES_MAX:
            self._bodies_revision = revision
            self._bodies.clear()
        body = self._bodies.get(path) or self._plain_body(path)
        if not body:
            return False
        self._stats.gets_success += 1
        self._responses.send(respond, 200, revision, more, body)
        return True

    def _plain_body(self, path: bytes) -> bytes:
        """Return the body of the response to a GET of `path`, and cache the body if it is small.

        This fast path serves only an existing file (a v2 key that is not a directory) that has no
        TTL and no long value. For any other path, the result is b"".
        """
        kv = self._store.get(path)
        if kv is None or len(kv) > LONG_BYTES:
            return b""
        key, _, modified, version, value, lease = decode_kv(kv)
        if lease:
            return b""
        created = modified if version == 1 else self._view.node_of(kv).created
        body = b'{"action":"get","node":%b}\n' % file_json(key, value, modified, created)
        if len(body) <= CACHED_BODY_BYTES_MAX:
            self._bodies[path] = body
        return body

    def _get_for_user(
        self, path: bytes, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> bool:
        if not self._store.has(path):
            return False
        show = partial(self._get_admitted, path, request, respond, more)
        reject = partial(self._fail, respond, more=more)
        self._callers.admit(
            request, respond, lambda who: self._access.check_read(who, path), show, reject
        )
        return True

    def _get_admitted(
        self,
        path: bytes,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        who: Identity,
    ) -> None:
        if not self._get_plain(path, respond, more):
            self.handle(path, b"", request, respond, more)

    def _put_plain(
        self, path: bytes, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> bool:
        body = request.body
        if (
            not body.startswith(b"value=")
            or len(body) > CHUNK_BYTES
            or AMPERSAND in body
            or request.header(b"content-type") != URLENCODED
        ):
            return False
        try:
            value = unescape(body[6:])
        except BadEscape:
            return False
        host = self._host
        request_id = host.next_request_id()
        self._propose(request_id, plain_set(request_id, path, value), (respond, more, False, None))
        return True

    # -- general path -------------------------------------------------------------------------

    def handle(
        self,
        path: bytes,
        query: bytes,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        """Handle a request under /v2/keys without using a fast path.

        `path` is the percent-decoded part of the URL path after /v2/keys.
        """
        if len(request.body) + len(query) <= CHUNK_BYTES:
            self._serve((path, request, respond, more), form_of(request, query))
        else:
            steps = form_steps(request, query, PARAMETERS)
            run_for(respond, steps, self._serve, (path, request, respond, more), name="v2 form")

    def _serve(
        self, context: tuple[bytes, HttpRequest, HttpResponder, Sequence[Header]], form: object
    ) -> None:
        path, request, respond, more = context
        if isinstance(form, Exception):
            self._fail(respond, form, more)
            return
        assert isinstance(form, Form), form
        try:
            parsed = KeysRequest(request, paths.clean(path), b"", form)
        except KeysError as error:
            self._responses.fail(respond, error, more)
            return
        if self._tenants is None or not _is_counted(request.method, parsed):
            self._serve_parsed(parsed, request, respond, more)
            return
        proceed = partial(self._serve_parsed, parsed, request, respond, more)
        charge = partial(self._charge, respond, more, proceed)
        reject = partial(self._fail, respond, more=more)
        self._callers.admit(request, respond, lambda who: None, charge, reject)

    def _charge(
        self,
        respond: HttpResponder,
        more: Sequence[Header],
        proceed: Callable[[], None],
        who: Identity,
    ) -> None:
        """Count a request. Call `proceed` within the user's rate, and reject it over the rate."""
        limits = self._tenants
        rejection = None if limits is None else limits.count_request(who.user)
        if limits is None or rejection is None:
            proceed()
        else:
            limits.reject(rejection, partial(self._fail, respond, more=more))

    def _serve_parsed(
        self,
        parsed: KeysRequest,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        method = request.method
        if method not in ("GET", "HEAD"):
            self._write(parsed, request, respond, more)
            return
        reading = Reading(parsed, request, respond, more)
        if parsed.quorum and method == "GET":
            self._host.read(self._read, reading)
        elif parsed.wait:
            self._watch(reading)
        else:
            self._read(reading, None)

    # -- writing ------------------------------------------------------------------------------

    def _write(
        self,
        parsed: KeysRequest,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        request_id = self._host.next_request_id()
        body = parsed.entry(request.method, request_id, self._clock_ns()).encode()
        if not self._users.enabled:
            self._write_admitted(parsed, request, respond, more, request_id, body, None)
            return
        propose = partial(self._write_admitted, parsed, request, respond, more, request_id, body)
        reject = partial(self._fail, respond, more=more)
        self._callers.admit(
            request, respond, lambda who: self._access.check_write(who, body), propose, reject
        )

    def _write_admitted(
        self,
        parsed: KeysRequest,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        request_id: int,
        body: bytes,
        who: Identity | None,
    ) -> None:
        """Propose a write. `who` is None without authentication."""
        signed: Signed | None = None
        if who is not None:
            again = partial(self._write, parsed, request, respond, more)
            signed = Signed(who, again, _is_counted(request.method, parsed))
        self._propose(request_id, body, (respond, more, parsed.no_value, signed))

    def _propose(self, request_id: int, body: bytes, context: Context) -> None:
        host = self._host
        if host.member.membership.v2_writes == REFUSED:
            host.read(self._propose_if_allowed, (request_id, body, context))
            return
        self._propose_now(request_id, body, context)

    def _propose_if_allowed(
        self, write: tuple[int, bytes, Context], rejection: Exception | None
    ) -> None:
        """After a linearizable read, propose a v2 write, or fail it if v2 writes are not allowed.

        v2 writes are rejected while the cluster may contain etcd members. To show that it is not an
        etcd member, each petcd member announces itself in a Raft entry. The linearizable read
        ensures that this member has applied all committed announcements, so that it does not reject
        the write because of stale information.
        """
        request_id, body, context = write
        is_refused = self._host.member.membership.v2_writes == REFUSED
        if not isinstance(rejection, Exception) and not is_refused:
            self._propose_now(request_id, body, context)
        else:
            why = rejection if isinstance(rejection, Exception) else V2NotWritable()
            self._fail(context[0], why, context[1])

    def _propose_now(self, request_id: int, body: bytes, context: Context) -> None:
        host = self._host
        if (
            PUT_OVERHEAD_BYTES + len(body) >= host.headroom_bytes
            and b"\x12\x06DELETE" not in body[:24]
        ):
            host.member.applier.v2.note_rejected(body)
            host.raise_nospace()
            self._fail(context[0], NoSpace(), context[1])
            return
        signed = context[3]
        if signed is None:
            data = internal_request(request_id, V2, body)
        else:
            data = internal_request(request_id, V2, body, *signed.who)
        host.propose(request_id, data, self._finish_write, context, context[0])

    def _respond_write(self, context: Context, outcome: Outcome) -> None:
        respond, more, no_value, signed = context
        if signed is not None:
            if type(outcome) is OldRevision:
                signed.again()
                return
            if type(outcome) is CompareFailed and not signed.is_counted:
                self._charge(respond, more, partial(self._fail, respond, outcome, more), signed.who)
                return
            if type(outcome) is Event:
                outcome = self._access.as_writer(signed.who, outcome)
        if type(outcome) is not Event:
            self._fail_write(respond, outcome, more)
            return
        status = 201 if outcome.is_created else 200
        with_nodes = not (no_value and outcome.action in _DONE)
        self._send_event(respond, status, more, outcome, with_nodes)

    def _send_event(
        self,
        respond: HttpResponder,
        status: int,
        more: Sequence[Header],
        event: Event,
        with_nodes: bool,
    ) -> None:
        if with_nodes and is_long(event):
            steps, context = event_steps(event, self._clock_ns()), (respond, status, more, event)
            run_for(respond, steps, self._send_parts, context, name="v2 response")
        else:
            body = event_json(event, self._clock_ns(), with_nodes)
            self._responses.send(respond, status, event.index, more, body)

    def _send_parts(
        self, context: tuple[HttpResponder, int, Sequence[Header], Event], parts: object
    ) -> None:
        respond, status, more, event = context
        if isinstance(parts, Exception):
            self._fail(respond, parts, more)
        else:
            assert isinstance(parts, list), parts
            self._responses.send_parts(respond, status, event.index, more, parts)

    def _fail_write(self, respond: HttpResponder, outcome: Outcome, more: Sequence[Header]) -> None:
        if isinstance(outcome, Exception):
            self._fail(respond, outcome, more)
        else:
            error = KeysError(RAFT_INTERNAL, f"unexpected outcome {type(outcome).__name__}")
            self._responses.fail(respond, error, more)

    def _fail(self, respond: HttpResponder, rejection: Exception, more: Sequence[Header]) -> None:
        self._responses.fail(respond, keys_error(rejection), more)

    # -- reading ------------------------------------------------------------------------------

    def _admit(self, reading: Reading, check: Check, proceed: Callable[[Reading], None]) -> None:
        """Call `proceed` if the user passes `check`, and send an error response otherwise."""
        _, request, respond, more, _ = reading
        reject = partial(self._fail, respond, more=more)
        self._callers.admit(
            request, respond, check, lambda who: proceed(reading._replace(who=who)), reject
        )

    def _watch(self, reading: Reading) -> None:
        path, recursive = reading.parsed.path, reading.parsed.recursive
        self._admit(
            reading, lambda who: self._access.check_watch(who, path, recursive), self._begin_watch
        )

    def _begin_watch(self, reading: Reading) -> None:
        self._watching.watch(reading.parsed, reading.respond, reading.more, reading.who)

    def _read(self, reading: Any, rejection: Exception | None) -> None:
        if isinstance(rejection, Exception):
            self._fail(reading.respond, rejection, reading.more)
        elif self._users.enabled:
            path = reading.parsed.path
            self._admit(reading, lambda who: self._access.check_read(who, path), self._show)
        else:
            self._show(reading)

    def _show_in_turn(self, reading: Reading) -> Steps:
        """List a directory again, and keep the turn in `large_responses` until the response."""
        shown, parsed = Wakeup(), reading.parsed
        show = partial(self._show_and_end_turn, shown)
        self._listings.ask(parsed.path, parsed.recursive, self._clock_ns(), show, reading)
        yield shown

    def _show_and_end_turn(self, shown: Wakeup, reading: Reading, listing: Listing) -> None:
        shown.set()
        self._show(reading, listing, True)

    def _turn_ended(self, reading: Reading, error: Exception | None) -> None:
        if error is not None:
            self._fail(reading.respond, error, reading.more)

    def _show(self, reading: Any, listing: Listing | None = None, has_turn: bool = False) -> None:
        """Respond with the node at the requested path.

        For a directory, the first call only requests the listing. The listing cache then calls this
        method again with the finished `listing`. If the memory budget has no room for the response,
        the request waits for a turn, and then gets the listing again with `has_turn` set.
        """
        parsed, _, respond, more, who = reading
        if listing is not None and self._users.enabled:
            try:  # permissions may have changed while the listing was built
                self._access.check_read(who, parsed.path)
            except AuthError:
                self._read(reading, None)
                return
        try:
            node = self._view.node(parsed.path)
        except V2Rejected as missing:
            self._stats.get_failed()
            self._fail(respond, missing, more)
            return
        if node.is_dir and listing is None:
            self._listings.ask(parsed.path, parsed.recursive, self._clock_ns(), self._show, reading)
            return
        revision = self._store.revision
        if listing is not None and node.is_dir:
            parts = [b'{"action":"get","node":', *listing.parts(node), b"}\n"]
            large, size_bytes = self._host.large_responses, sum([len(part) for part in parts])
            if has_turn or large.has_room(respond, size_bytes):
                self._stats.gets_success += 1
                self._responses.send_parts(respond, 200, revision, more, parts)
            else:
                steps = large.with_room(respond, size_bytes, self._show_in_turn(reading))
                self._host.scheduler.run(
                    steps, self._turn_ended, reading, name="v2 listing", caller=respond
                )
            return
        self._stats.gets_success += 1
        self._send_event(respond, 200, more, Event(nodes.GET, node, None, revision), True)
