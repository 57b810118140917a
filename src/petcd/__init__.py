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
lazy import petcd.errors as errors
lazy import petcd.results as results
lazy from petcd.client.aio.administration import AllLeases as AsyncAllLeases
lazy from petcd.client.aio.administration import Maintenance as AsyncMaintenance
lazy from petcd.client.aio.administration import Members as AsyncMembers
lazy from petcd.client.aio.administration import Roles as AsyncRoles
lazy from petcd.client.aio.administration import Users as AsyncUsers
lazy from petcd.client.aio.client import AsyncClient
lazy from petcd.client.aio.leases import AsyncLease
lazy from petcd.client.aio.recipes.balancer import Balancer as AsyncBalancer
lazy from petcd.client.aio.recipes.barrier import Barrier as AsyncBarrier
lazy from petcd.client.aio.recipes.cache import Cache as AsyncCache
lazy from petcd.client.aio.recipes.counter import Counter as AsyncCounter
lazy from petcd.client.aio.recipes.double_barrier import DoubleBarrier as AsyncDoubleBarrier
lazy from petcd.client.aio.recipes.election import Election as AsyncElection
lazy from petcd.client.aio.recipes.lock import Lock as AsyncLock
lazy from petcd.client.aio.recipes.queue import Job as AsyncJob
lazy from petcd.client.aio.recipes.queue import Queue as AsyncQueue
lazy from petcd.client.aio.recipes.registry import Registration as AsyncRegistration
lazy from petcd.client.aio.recipes.registry import Registry as AsyncRegistry
lazy from petcd.client.aio.recipes.service import Service as AsyncService
lazy from petcd.client.aio.recipes.singleton import Leadership as AsyncLeadership
lazy from petcd.client.aio.recipes.singleton import Singleton as AsyncSingleton
lazy from petcd.client.aio.recipes.topic import Group as AsyncGroup
lazy from petcd.client.aio.recipes.topic import Message as AsyncMessage
lazy from petcd.client.aio.recipes.topic import Topic as AsyncTopic
lazy from petcd.client.aio.watches import Watch as AsyncWatch
lazy from petcd.client.blocking.administration import AllLeases, Maintenance, Members, Roles, Users
lazy from petcd.client.blocking.client import Client
lazy from petcd.client.blocking.leases import Lease
lazy from petcd.client.blocking.recipes.balancer import Balancer
lazy from petcd.client.blocking.recipes.barrier import Barrier
lazy from petcd.client.blocking.recipes.cache import Cache
lazy from petcd.client.blocking.recipes.counter import Counter
lazy from petcd.client.blocking.recipes.double_barrier import DoubleBarrier
lazy from petcd.client.blocking.recipes.election import Election
lazy from petcd.client.blocking.recipes.lock import Lock
lazy from petcd.client.blocking.recipes.queue import Job, Queue
lazy from petcd.client.blocking.recipes.registry import Registration, Registry
lazy from petcd.client.blocking.recipes.service import Service
lazy from petcd.client.blocking.recipes.singleton import Leadership, Singleton
lazy from petcd.client.blocking.recipes.topic import Group, Message, Topic
lazy from petcd.client.blocking.watches import Watch
lazy from petcd.client.codecs import BYTES, JSON, TEXT, Codec
lazy from petcd.client.job_reports import JobCounts, JobInfo, JobWorker, QueueInfo
lazy from petcd.client.results import Change, Event, KeyValue
lazy from petcd.client.settings import Tls
lazy from petcd.client.transactions import Delete, Get, Key, Put, Txn
lazy from petcd.embedded.async_server import AsyncClock, AsyncServer
lazy from petcd.embedded.server import Clock, Server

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
    "Change",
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
    "JobWorker",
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
    "QueueInfo",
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
