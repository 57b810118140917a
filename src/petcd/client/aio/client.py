"""The client of a Python program: keys and values here, groups for the rest.

`petcd.client.blocking.client` is generated from this file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from math import inf
from types import EllipsisType, TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, overload

from petcd.client.aio.calls import Calls
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.aio.io import Io
from petcd.client.aio.items import Entered, Items
from petcd.client.aio.leases import AsyncLease, Leases
from petcd.client.aio.recipes.methods import Recipes
from petcd.client.aio.watches import Watch, Watches
from petcd.client.codecs import TEXT, Codec
from petcd.client.errors import InvalidArgument
from petcd.client.requests import kv, txn
from petcd.client.requests.listing import Listing
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.requests.watches import events, reset, watch_message
from petcd.client.results import (
    Children,
    DeleteResult,
    Event,
    KeyValue,
    Page,
    PutResult,
    TransactionResult,
)
from petcd.client.settings import DEFAULT_ENDPOINT, Tls, client_tls, endpoints_of
from petcd.client.transactions import (
    Comparison,
    Delete,
    Get,
    HasId,
    Operation,
    Put,
    SortKey,
    Txn,
)

if TYPE_CHECKING:
    from petcd.client.aio.administration import (
        AllLeases,
        Maintenance,
        Members,
        Roles,
        Users,
    )
    from petcd.client.aio.recipes.context import RecipeContext

V = TypeVar("V")
Text = str | bytes
TIMEOUT_S = 5.0
KEEPALIVE_S = 10.0
"""A member that is silent for so long while a call waits is asked whether it is still there."""


class AsyncClient(Items[V], Recipes[V]):
    """A client of a cluster of etcd or petcd.

    ```
    async with petcd.AsyncClient("localhost:2379") as client:
        await client.put("greeting", "hello")
        kv = await client.get("greeting")
    ```

    `endpoints` are members as `HOST:PORT` or URLs: one, several with commas between, or a sequence;
    `srv://example.org` are those that the domain's SRV records name.
    One is used at a time; when it fails the next takes over. Nothing is connected before the first
    call. `password` may be a function, which is asked at each login. With a `namespace` the client
    sees only keys that begin with it, without that beginning. `codec` is `petcd.TEXT`, `BYTES`,
    `JSON` or an object with `encode` and `decode`. `timeout` is in seconds, and holds for calls
    that bring none of their own; `math.inf` waits for ever.

    Every call raises `petcd.errors.ClientError`: `DeadlineExceeded` when there is no answer in
    time, `OutcomeUnknown` when a write was sent and may have happened or not. What certainly did
    not happen, and reads, are tried again until the deadline.
    """

    @overload
    def __init__(
        self: AsyncClient[str],
        endpoints: str | Sequence[str] = ...,
        *,
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: Text = ...,
        timeout: float = ...,
    ) -> None: ...

    @overload
    def __init__(
        self,
        endpoints: str | Sequence[str] = ...,
        *,
        codec: Codec[V],
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: Text = ...,
        timeout: float = ...,
    ) -> None: ...

    def __init__(
        self,
        endpoints: str | Sequence[str] = DEFAULT_ENDPOINT,
        *,
        codec: Codec[Any] = TEXT,
        user: str = "",
        password: str | Callable[[], str] = "",
        tls: Tls | None = None,
        namespace: Text = "",
        timeout: float = TIMEOUT_S,
    ) -> None:
        """Raises InvalidArgument for endpoints and files that cannot be used."""
        if password and not user:
            raise InvalidArgument("there is a password without a user")
        members = endpoints_of(endpoints, tls)
        io = Io(
            tls=client_tls(members, tls), keepalive_s=KEEPALIVE_S, keepalive_timeout_s=KEEPALIVE_S
        )
        credentials = Credentials(user=user, password=password, io=io) if user else None
        channel = Channel(endpoints=members, io=io, credentials=credentials, dial_timeout_s=inf)
        self._begin(channel, View(codec, namespace), timeout)

    def _begin(self, channel: Channel, view: View[V], timeout: float) -> None:
        """Go this way to the cluster."""
        self._view = view
        self._calls = Calls(channel, timeout)
        self._watches = Watches(channel)
        self._leases = Leases(channel, timeout)

    async def close(self) -> None:
        """End all watches and connections. Calls that are under way end, later ones raise
        ClientClosed. Leases are renewed no more."""
        self._watches.close()
        await self._calls.channel.close()
        await self._leases.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.endpoints!r})"

    @property
    def endpoints(self) -> list[str]:
        """The members that this client knows."""
        return [endpoint.text for endpoint in self._calls.channel.endpoints]

    # -- reading -----------------------------------------------------------------------------------

    async def get(
        self,
        key: Text,
        *,
        revision: int = 0,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> KeyValue[V] | None:
        """A key, or None where there is none.

        What was written before is seen, whoever wrote it. `serializable` asks one member alone,
        which answers also without the others and may lag behind. `revision` reads the past; raises
        Compacted when that is gone.
        """
        return await self._calls.send(kv.get(self._view, key, revision, serializable), timeout)

    async def range(
        self,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        limit: int = 0,
        revision: int = 0,
        sort: SortKey = "key",
        descending: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_revision: int = 0,
        max_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> Page[V]:
        """The keys with a prefix, or those from `start` up to, but not including, `end`.

        `prefix=""` are all keys. All of them come in one answer: `scan` is for many. `sort` is
        "key", "version", "revision", "create_revision" or "value"; the member then reads the whole
        range whatever the `limit`, as it does for `min_revision` and its kind, which leave out keys
        that were last put (or created) before or after. `keys_only` leaves the values out,
        `count_only` all but `.count`. For `revision` and `serializable` see `get`.
        """
        wanted = Get(
            prefix=prefix,
            start=start,
            end=end,
            limit=limit,
            revision=revision,
            sort=sort,
            descending=descending,
            keys_only=keys_only,
            count_only=count_only,
            min_revision=min_revision,
            max_revision=max_revision,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
            serializable=serializable,
        )
        return await self._calls.send(kv.page(self._view, wanted), timeout)

    def scan(
        self,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        revision: int = 0,
        keys_only: bool = False,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> AsyncIterator[KeyValue[V]]:
        """All keys of a range in order, however many, as they were at one revision.

        They are fetched in pages of about a megabyte; `timeout` holds for each. Raises Compacted
        when history is compacted meanwhile, and otherwise as `range`.
        """
        wanted = Get(
            prefix=prefix,
            start=start,
            end=end,
            revision=revision,
            keys_only=keys_only,
            serializable=serializable,
        )
        return self._pages(Scan(self._view, wanted), timeout)

    async def _pages(self, scan: Scan[V], timeout: float | None) -> AsyncIterator[KeyValue[V]]:
        while scan.call is not None:
            page = await self._calls.send(scan.call, timeout)
            scan.received(page)
            for each in page:
                yield each

    async def children(
        self,
        prefix: Text = "",
        *,
        separator: Text = "/",
        limit: int = 0,
        cursor: bytes | None = None,
        timeout: float | None = None,
    ) -> Children[V]:
        """The keys and folders directly below a prefix, with the number of keys in each folder.

        Folders are not read but left out, so that this is quick however much is in them.
        Without a `limit` all come at once; with one `.cursor` of the answer gets the next page.
        `timeout` holds for each of the calls that this needs.
        """
        listing = Listing(self._view, prefix, separator=separator, limit=limit, cursor=cursor)
        while listing.call is not None:
            listing.received(await self._calls.send(listing.call, timeout))
        return listing.children

    # -- writing -----------------------------------------------------------------------------------

    async def put(
        self,
        key: Text,
        value: V | Text | EllipsisType = ...,
        *,
        lease: HasId | int | None = None,
        keep_lease: bool = False,
        previous: bool = False,
        timeout: float | None = None,
    ) -> PutResult[V]:
        """Set a key. When this returns the value is on the disks of most members.

        The key goes with `lease`, and with no lease when there is none, unless `keep_lease`.
        Without a value the key gets another lease and keeps its value. `previous` also returns what
        was there. Raises OutcomeUnknown when nobody can say whether it happened.
        """
        if value is ... or keep_lease or previous:
            wanted = Put(key, value, lease=lease, keep_lease=keep_lease, previous=previous)
            call = kv.put(self._view, wanted)
        else:
            call = kv.put_value(self._view, key, value, lease)
        return await self._calls.send(call, timeout)

    async def create(
        self,
        key: Text,
        value: V | Text,
        *,
        lease: HasId | int | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Set a key if there is none; False when there is, and nothing changed. Raises as `put`."""
        return await self._calls.send(txn.create(self._view, Put(key, value, lease=lease)), timeout)

    async def replace(
        self,
        key: Text,
        value: V | Text,
        *,
        revision: int,
        lease: HasId | int | None = None,
        keep_lease: bool = False,
        timeout: float | None = None,
    ) -> bool:
        """Set a key if nobody has done so since it had this `revision`, that of its `KeyValue`.

        False when somebody has, and nothing changed: read it and try again. Raises as `put`.
        """
        wanted = Put(key, value, lease=lease, keep_lease=keep_lease)
        return await self._calls.send(txn.replace(self._view, wanted, revision), timeout)

    async def delete(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        previous: bool = False,
        timeout: float | None = None,
    ) -> DeleteResult[V]:
        """Delete a key, those with a prefix, or those from `start` up to, but not including, `end`.

        It is no error when there is none: see `.deleted`. `previous` also returns what was there.
        Raises as `put`.
        """
        wanted = Delete(key, prefix=prefix, start=start, end=end, previous=previous)
        return await self._calls.send(kv.delete(self._view, wanted), timeout)

    async def transaction(
        self,
        when: Sequence[Comparison] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
        *,
        timeout: float | None = None,
    ) -> TransactionResult[V]:
        """If all of `when` hold do all of `then`, otherwise all of `otherwise`, in one step.

        ```
        when=[petcd.Key("stock").value == "3", petcd.Key("sold").version == 0],
        then=[petcd.Put("stock", "2")],
        otherwise=[petcd.Get("stock")],
        ```

        A key may be put once. A member takes 128 operations unless it was told otherwise. Raises
        as `put`, and InvalidArgument for what cannot be done.
        """
        wanted = Txn(when, then, otherwise)
        return await self._calls.send(txn.transaction(self._view, wanted), timeout)

    async def compact(
        self, revision: int, *, physical: bool = False, timeout: float | None = None
    ) -> None:
        """Forget what keys were before a revision, of all programs. Members get space for it.

        `physical` waits until the history is off the disk of the member that answers. Raises
        Compacted when that is done already, OutOfRange for a revision to come.
        """
        await self._calls.send(kv.compact(revision, physical), timeout)

    # -- time --------------------------------------------------------------------------------------

    def lease(
        self,
        ttl: int,
        *,
        on_lost: Callable[[AsyncLease], object] | None = None,
        renew: bool = True,
        timeout: float | None = None,
    ) -> Entered[AsyncLease]:
        """A lease: keys that are put with it go `ttl` seconds after this program does.

        ```
        async with client.lease(10) as lease:
            await client.put("workers/7", "here", lease=lease)
        ```

        It is renewed in the background, and revoked behind the `with`. `on_lost` is called once if
        it ends all the same: no member answered for `ttl` seconds, or somebody revoked it. Then its
        keys may be gone; `.lost` and `.remaining()` tell at any time. With `renew=False` it lasts
        for `ttl` seconds and no longer, unless `renew()` is called. Raises as `put`.
        """
        return Entered(self._leases.grant(ttl, on_lost, renew, timeout))

    # -- following ---------------------------------------------------------------------------------

    def watch(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        revision: int = 0,
        previous: bool = False,
        only: Literal["put", "delete"] | None = None,
        compacted: Literal["raise", "relist"] = "raise",
    ) -> Watch[Event[V]]:
        """The changes of a key, of those with a prefix, or of those from `start` up to `end`.

        ```
        async with client.watch(prefix="jobs/") as events:
            async for event in events:
                print(event.kind, event.key, event.value)
        ```

        It begins with `revision`, else when it is entered, and goes on for ever, over lost
        connections and members, without a gap or a repetition. `cancel()` ends it, also from
        elsewhere, and `.revision` tells how far it is. `previous` also brings what a key was
        before, `only` leaves events of the other kind out.

        When history is compacted that has not come yet it raises Compacted or, with
        `compacted="relist"`, brings an event of kind "reset", then all keys that there are as puts,
        and goes on. Raises PermissionDenied when the user may not read the keys (any more).
        """
        if compacted not in ("raise", "relist"):
            raise TypeError(f"compacted={compacted!r}: it is 'raise' or 'relist'")
        request = watch_message(
            self._view,
            key,
            prefix=prefix,
            start=start,
            end=end,
            revision=revision,
            previous=previous,
            only=only,
        )
        again = partial(reset, self._view) if compacted == "relist" else None
        what = f"watch {kv.shown(Get(key, prefix=prefix, start=start, end=end))}"
        return self._watches.open(request, partial(events, self._view), again, what)

    def _recipe_context(self) -> RecipeContext[V]:
        from petcd.client.aio.recipes.context import RecipeContext

        return RecipeContext(self, self._calls, self._view, self._leases.expiry_leases)

    # -- the cluster -------------------------------------------------------------------------------

    @property
    def members(self) -> Members:
        """Who belongs to the cluster."""
        from petcd.client.aio.administration import Members  # few programs need it

        return Members(self._calls)

    @property
    def leases(self) -> AllLeases:
        """The leases of all programs."""
        from petcd.client.aio.administration import AllLeases

        return AllLeases(self._calls, self._view)

    @property
    def maintenance(self) -> Maintenance:
        """State, alarms, snapshots and space of single members."""
        from petcd.client.aio.administration import Maintenance

        return Maintenance(self._calls)

    @property
    def users(self) -> Users:
        """Who may log in, and whether that is needed."""
        from petcd.client.aio.administration import Users

        return Users(self._calls)

    @property
    def roles(self) -> Roles:
        """What users may do."""
        from petcd.client.aio.administration import Roles

        return Roles(self._calls)
