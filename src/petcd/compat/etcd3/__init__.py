"""A drop-in replacement for python-etcd3 0.12, built on petcd's client.

Example:
    ```python
    import petcd.compat.etcd3 as etcd3

    with etcd3.client("localhost", 2379) as etcd:
        etcd.put("key", "value")
        value, metadata = etcd.get("key")
    ```

Names, parameters, results, exceptions and lock keys match python-etcd3, so applications that use
either library can share a cluster. Neither grpcio nor protobuf is required. The manual's page
"Migrate from other Python clients" lists the differences.

For libraries that import `etcd3` themselves, call `install` first.
"""

from petcd.compat.etcd3 import etcdrpc, utils
from petcd.compat.etcd3.aliases import install
from petcd.compat.etcd3.client import Etcd3Client, client
from petcd.compat.etcd3.exceptions import Etcd3Exception
from petcd.compat.etcd3.leases import Lease
from petcd.compat.etcd3.locks import Lock
from petcd.compat.etcd3.members import Member
from petcd.compat.etcd3.transactions import Transactions

__version__ = "0.12.0"

__all__ = [
    "Etcd3Client",
    "Etcd3Exception",
    "Lease",
    "Lock",
    "Member",
    "Transactions",
    "client",
    "etcdrpc",
    "install",
    "utils",
]
