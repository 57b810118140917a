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
"""

from petcd.version import PETCD_VERSION as __version__

TYPE_CHECKING = False  # Replaces `typing.TYPE_CHECKING`, because `typing` is slow to import.
if TYPE_CHECKING:
    from petcd import errors, results
    from petcd.client.aio.client import AsyncClient
    from petcd.client.aio.leases import AsyncLease
    from petcd.client.blocking.client import Client
    from petcd.client.blocking.leases import Lease
    from petcd.client.codecs import BYTES, JSON, TEXT
    from petcd.client.results import Event, KeyValue
    from petcd.client.settings import Tls
    from petcd.client.transactions import Delete, Get, Key, Put, Txn
    from petcd.embedded.server import Server

__all__ = [
    "BYTES",
    "JSON",
    "TEXT",
    "AsyncClient",
    "AsyncLease",
    "Client",
    "Delete",
    "Event",
    "Get",
    "Key",
    "KeyValue",
    "Lease",
    "Put",
    "Server",
    "Tls",
    "Txn",
    "__version__",
    "errors",
    "results",
]

_HOMES = {
    "client.aio.client": ("AsyncClient",),
    "client.aio.leases": ("AsyncLease",),
    "client.blocking.client": ("Client",),
    "client.blocking.leases": ("Lease",),
    "client.codecs": ("BYTES", "JSON", "TEXT"),
    "client.results": ("Event", "KeyValue"),
    "client.settings": ("Tls",),
    "client.transactions": ("Delete", "Get", "Key", "Put", "Txn"),
    "embedded.server": ("Server",),
}


def __getattr__(name: str) -> object:
    from importlib import import_module

    if name in ("errors", "results"):
        return import_module(f"petcd.{name}")
    for home, names in _HOMES.items():
        if name in names:
            value = globals()[name] = getattr(import_module(f"petcd.{home}"), name)
            return value
    raise AttributeError(f"module 'petcd' has no attribute {name!r}")


def __dir__() -> list[str]:
    return __all__
