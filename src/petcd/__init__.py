"""petcd: an etcd server and client written in Python.

Example:
    ```python
    import petcd

    with petcd.Client("localhost:2379") as client:
        client["greeting"] = "hello"
    ```

The names that this module exports, `petcd.errors` and `petcd.results` are the stable public API,
along with the python-etcd3 drop-in `petcd.compat.etcd3` and the pytest fixtures. Other modules may
change in any release. Each name is imported on first use, so `import petcd` is fast.

PYTEST_DONT_REWRITE: pytest must not warn if this package is imported before its plugin is loaded.
"""

from petcd.version import PETCD_VERSION as __version__

TYPE_CHECKING = False  # Replaces `typing.TYPE_CHECKING`, because `typing` is slow to import.
if TYPE_CHECKING:
    from petcd import errors, results
    from petcd.client.aio.administration import AllLeases as AsyncAllLeases
    from petcd.client.aio.administration import Maintenance as AsyncMaintenance
    from petcd.client.aio.administration import Members as AsyncMembers
    from petcd.client.aio.administration import Roles as AsyncRoles
    from petcd.client.aio.administration import Users as AsyncUsers
    from petcd.client.aio.client import AsyncClient
    from petcd.client.aio.leases import AsyncLease
    from petcd.client.aio.recipes.balancer import Balancer as AsyncBalancer
    from petcd.client.aio.recipes.barrier import Barrier as AsyncBarrier
    from petcd.client.aio.recipes.cache import Cache as AsyncCache
    from petcd.client.aio.recipes.counter import Counter as AsyncCounter
    from petcd.client.aio.recipes.double_barrier import DoubleBarrier as AsyncDoubleBarrier
    from petcd.client.aio.recipes.election import Election as AsyncElection
    from petcd.client.aio.recipes.lock import Lock as AsyncLock
    from petcd.client.aio.recipes.queue import Job as AsyncJob
    from petcd.client.aio.recipes.queue import Queue as AsyncQueue
    from petcd.client.aio.recipes.registry import Registration as AsyncRegistration
    from petcd.client.aio.recipes.registry import Registry as AsyncRegistry
    from petcd.client.aio.recipes.service import Service as AsyncService
    from petcd.client.aio.recipes.singleton import Leadership as AsyncLeadership
    from petcd.client.aio.recipes.singleton import Singleton as AsyncSingleton
    from petcd.client.aio.recipes.topic import Group as AsyncGroup
    from petcd.client.aio.recipes.topic import Message as AsyncMessage
    from petcd.client.aio.recipes.topic import Topic as AsyncTopic
    from petcd.client.aio.watches import Watch as AsyncWatch
    from petcd.client.blocking.administration import AllLeases, Maintenance, Members, Roles, Users
    from petcd.client.blocking.client import Client
    from petcd.client.blocking.leases import Lease
    from petcd.client.blocking.recipes.balancer import Balancer
    from petcd.client.blocking.recipes.barrier import Barrier
    from petcd.client.blocking.recipes.cache import Cache
    from petcd.client.blocking.recipes.counter import Counter
    from petcd.client.blocking.recipes.double_barrier import DoubleBarrier
    from petcd.client.blocking.recipes.election import Election
    from petcd.client.blocking.recipes.lock import Lock
    from petcd.client.blocking.recipes.queue import Job, Queue
    from petcd.client.blocking.recipes.registry import Registration, Registry
    from petcd.client.blocking.recipes.service import Service
    from petcd.client.blocking.recipes.singleton import Leadership, Singleton
    from petcd.client.blocking.recipes.topic import Group, Message, Topic
    from petcd.client.blocking.watches import Watch
    from petcd.client.codecs import BYTES, JSON, TEXT, Codec
    from petcd.client.job_reports import JobCounts, JobInfo
    from petcd.client.results import Event, KeyValue
    from petcd.client.settings import Tls
    from petcd.client.transactions import Delete, Get, Key, Put, Txn
    from petcd.embedded.async_server import AsyncClock, AsyncServer
    from petcd.embedded.server import Clock, Server

__all__ = [
    "BYTES",
    "JSON",
    "TEXT",
    "AllLeases",
    "AsyncAllLeases",
    "AsyncBalancer",
    "AsyncBarrier",
    "AsyncCache",
    "AsyncClient",
    "AsyncClock",
    "AsyncCounter",
    "AsyncDoubleBarrier",
    "AsyncElection",
    "AsyncGroup",
    "AsyncJob",
    "AsyncLeadership",
    "AsyncLease",
    "AsyncLock",
    "AsyncMaintenance",
    "AsyncMembers",
    "AsyncMessage",
    "AsyncQueue",
    "AsyncRegistration",
    "AsyncRegistry",
    "AsyncRoles",
    "AsyncServer",
    "AsyncService",
    "AsyncSingleton",
    "AsyncTopic",
    "AsyncUsers",
    "AsyncWatch",
    "Balancer",
    "Barrier",
    "Cache",
    "Client",
    "Clock",
    "Codec",
    "Counter",
    "Delete",
    "DoubleBarrier",
    "Election",
    "Event",
    "Get",
    "Group",
    "Job",
    "JobCounts",
    "JobInfo",
    "Key",
    "KeyValue",
    "Leadership",
    "Lease",
    "Lock",
    "Maintenance",
    "Members",
    "Message",
    "Put",
    "Queue",
    "Registration",
    "Registry",
    "Roles",
    "Server",
    "Service",
    "Singleton",
    "Tls",
    "Topic",
    "Txn",
    "Users",
    "Watch",
    "__version__",
    "errors",
    "results",
]

_HOMES = {
    "client.aio.client": ("AsyncClient",),
    "client.aio.leases": ("AsyncLease",),
    "client.blocking.client": ("Client",),
    "client.blocking.leases": ("Lease",),
    "client.codecs": ("BYTES", "JSON", "TEXT", "Codec"),
    "client.job_reports": ("JobCounts", "JobInfo"),
    "client.results": ("Event", "KeyValue"),
    "client.settings": ("Tls",),
    "client.transactions": ("Delete", "Get", "Key", "Put", "Txn"),
    "embedded.async_server": ("AsyncClock", "AsyncServer"),
    "embedded.server": ("Clock", "Server"),
}
_RETURNED_BY_CLIENTS = {
    "administration": ("AllLeases", "Maintenance", "Members", "Roles", "Users"),
    "watches": ("Watch",),
    "recipes.balancer": ("Balancer",),
    "recipes.barrier": ("Barrier",),
    "recipes.cache": ("Cache",),
    "recipes.counter": ("Counter",),
    "recipes.double_barrier": ("DoubleBarrier",),
    "recipes.election": ("Election",),
    "recipes.lock": ("Lock",),
    "recipes.queue": ("Job", "Queue"),
    "recipes.registry": ("Registration", "Registry"),
    "recipes.service": ("Service",),
    "recipes.singleton": ("Leadership", "Singleton"),
    "recipes.topic": ("Group", "Message", "Topic"),
}
"""The classes that exist once for each client. The asyncio class has the prefix `Async`."""


def __getattr__(name: str) -> object:
    from importlib import import_module

    if name in ("errors", "results"):
        return import_module(f"petcd.{name}")
    for home, names in _HOMES.items():
        if name in names:
            value = globals()[name] = getattr(import_module(f"petcd.{home}"), name)
            return value
    package = "aio" if name.startswith("Async") else "blocking"
    for home, names in _RETURNED_BY_CLIENTS.items():
        if (plain := name.removeprefix("Async")) in names:
            module = import_module(f"petcd.client.{package}.{home}")
            value = globals()[name] = getattr(module, plain)
            return value
    raise AttributeError(f"module 'petcd' has no attribute {name!r}")


def __dir__() -> list[str]:
    return __all__
