"""Resolves services with getaddrinfo, through `petcd dns` and CoreDNS, and prints the results.

Call `command` to run this module. It needs its own network and mount namespaces, because the C
library reads /etc/resolv.conf and always uses port 53.
"""

import json
import socket
import sys
from pathlib import Path

import petcd
from tests.support.dns.name_servers import hosts, name_server, put_service

SIZES = (1, 9, 40, 100, 2000)
OPTIONS = ("", "edns0", "use-vc")
UNSHARE = ("unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child")
SETUP = """
ip link set lo up
ip address add 192.168.0.1/32 dev lo
ip route add default dev lo
echo 'hosts: dns' > nsswitch.conf
touch resolv.conf
mount --bind nsswitch.conf /etc/nsswitch.conf
mount --bind resolv.conf /etc/resolv.conf
if [ -d /run/nscd ]; then mount -t tmpfs none /run/nscd; fi
exec "$@"
"""


def command() -> list[str]:
    return [*UNSHARE, "sh", "-ec", SETUP, "sh", sys.executable, __file__]


def lookup(size: int) -> list[str]:
    found = socket.getaddrinfo(f"n{size}.skydns.local.", 80, type=socket.SOCK_STREAM)
    return [address[0] for *_, address in found]


def results(host: str, option: str, *, repeats: bool) -> dict[str, list[int]]:
    """Counts the addresses of each service, and those that come first in a round of lookups."""
    Path("resolv.conf").write_text(f"nameserver {host}\noptions timeout:30 {option}\n")
    rounds = [[lookup(n) for _ in range(n if repeats and n <= 100 else 1)] for n in SIZES]
    return {
        "addresses": [min(len(set(found)) for found in each) for each in rounds],
        "first": [len({found[0] for found in each}) for each in rounds[:-1]],
    }


def main() -> None:
    found = {}
    with petcd.Server() as server, petcd.Client(server.endpoint, timeout=60) as client:
        for size in SIZES:
            put_service(client, f"n{size}", hosts(size, "10.1"))
        for kind, host in (("petcd", "127.0.0.2"), ("coredns", "127.0.0.3")):
            with name_server(kind, server.endpoint, (host, 53), Path.cwd()):
                found[kind] = [results(host, each, repeats=kind == "petcd") for each in OPTIONS]
    print(json.dumps(found))


if __name__ == "__main__":
    main()
