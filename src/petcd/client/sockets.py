"""A fast-loading stand-in for the standard library's `socket` module.

`socket` wraps the C module `_socket` and adds enums for its constants. Importing the enums would
take a quarter of the run time of `etcdctl get`, so this module takes its attributes directly from
`_socket`. If the application has already imported `socket`, the attributes come from `socket`
instead, because gevent may have patched it. This choice is made on each attribute access, so import
the module itself and not names from it:

    from petcd.client import sockets as socket
"""

import _socket
import sys
lazy from typing import Any


def __getattr__(name: str) -> Any:
    found = getattr(sys.modules.get("socket"), name, None)
    if found is None and name == "socketpair" and not hasattr(_socket, name):
        from socket import socketpair  # On Windows, only `socket` implements this function.

        return socketpair
    return getattr(_socket, name) if found is None else found
