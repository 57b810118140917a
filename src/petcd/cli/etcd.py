"""The entry point of the `etcd` command, which imports only the program that it will run.

`etcd_member` runs a member or a v2 proxy. `etcd_gateway` and `etcd_grpc_proxy` are the subcommands.

The exit code is 0 after a clean shutdown and for --help and --version, 1 if the member cannot start
or continue, and 2 for a command-line usage error. Under systemd, an error that a restart cannot
cure has the exit code 78.
"""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from petcd.server.process.process_name import show_as_etcd
lazy from petcd.cli import etcd_gateway, etcd_grpc_proxy, etcd_member


@contextmanager
def permanent_objects() -> Iterator[None]:
    """Exempt all objects that exist at the end of the block from garbage collection.

    Modules are never garbage, and scanning them would take a tenth of a member's startup time.
    """
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def _import_program(arguments: list[str]) -> Callable[[], int]:
    """Reading `run` resolves the lazy import now. A lambda would defer the import."""
    if arguments[:1] == ["gateway"]:
        return partial(etcd_gateway.run, arguments[1:])
    if arguments[:1] == ["grpc-proxy"]:
        return partial(etcd_grpc_proxy.run, arguments[1:])
    return partial(etcd_member.run, arguments)


def run(arguments: list[str]) -> int:
    """Run the command and return its exit code."""
    return _import_program(arguments)()


def main() -> None:
    """Run the command line in `sys.argv` and exit."""
    show_as_etcd(sys.argv[0], sys.argv[1:])
    with permanent_objects():
        program = _import_program(sys.argv[1:])
    sys.exit(program())


if __name__ == "__main__":
    main()
