"""A fast-loading stand-in for the standard library's `socket` module.

`socket` is the C module `_socket` plus enumerations of its constants, and importing those would
take a quarter of the run time of `etcdctl get`. If the application has already imported `socket`,
that module is used, because gevent may have patched it. Names are therefore looked up on each use:

    from petcd.client import sockets as socket
"""

from __future__ import annotations

import _socket
import sys

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Any


def __getattr__(name: str) -> Any:
    found = getattr(sys.modules.get("socket"), name, None)
    return getattr(_socket, name) if found is None else found
