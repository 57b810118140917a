"""Parses the members of a new cluster from NAME=HOST,... and builds their configurations.

    m1=10.0.0.1,node1.example    advertises the first host; its certificates cover all hosts
    m2=127.0.0.1:2479            sets the client port; the peer port is the next port

The configuration is a YAML file for the `--config-file` flag of petcd or etcd.
"""

import ipaddress
import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from petcd.tools.cluster_files.addresses import MemberAddress
from petcd.tools.cluster_files.settings_file import dump, listed

CLIENT_PORT = 2379
PORT_MAX = 65534
"""The highest client port. It is one below 65535, because the peer port is the client port + 1."""
LOCAL = ("localhost", "127.0.0.1", "::1")
"""The loopback host name and addresses. They are added to every server certificate, so that clients
on a member's host can connect locally."""

_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@-]{0,63}")
_HOST_NAME = re.compile(r"(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_.-]{0,249}[A-Za-z0-9_])?")


@dataclass(frozen=True, slots=True)
class PlannedMember:
    """A member of a new cluster: its address, and all host names and IP addresses that its
    certificates must be valid for."""

    place: MemberAddress
    hosts: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.place.name

    @property
    def is_local(self) -> bool:
        """Whether the member advertises a loopback address."""
        host = self.place.host
        return host == "localhost" or (_is_address(host) and ipaddress.ip_address(host).is_loopback)


def members_from(words: Iterable[str], taken: Sequence[PlannedMember] = ()) -> list[PlannedMember]:
    """Parse the value of `--member`, already split at commas, into members. Raises ValueError.

    An item of the form NAME=HOST starts a new member. Each following item without `=` is an
    additional host name or address of that member. If no port is given for a member, it gets a
    client port and a peer port that no other member on its host uses. `taken` lists the existing
    members, whose names and ports cannot be reused.
    """
    groups: list[tuple[str, list[str]]] = []
    for word in words:
        name, equals, host = word.partition("=")
        if equals:
            groups.append((checked_name(name), [host]))
        elif groups:
            groups[-1][1].append(word)
        else:
            raise ValueError(f"expected --member NAME=HOST, not {word!r}")
    found = list(taken)
    for name, hosts in groups:
        if any(member.name == name for member in found):
            raise ValueError(f"duplicate member name {name}; each member needs a unique name")
        found.append(_member(name, hosts, found))
    return found[len(taken) :]


def checked_name(name: str) -> str:
    """Validate a member or client name, which is also used as a file name. Raises ValueError."""
    if not _NAME.fullmatch(name):
        raise ValueError(f"a name must be 1 to 64 letters, digits or any of _ . @ -, not {name!r}")
    return name


def ssh_addresses_from(words: Iterable[str], names: Collection[str]) -> dict[str, str]:
    """Parse the values NAME=DESTINATION of `--ssh` for the members `names`. Raises ValueError."""
    addresses = {}
    for word in words:
        name, _, address = word.partition("=")
        if name not in names:
            raise ValueError(f"--ssh {word} names no member; the members are {', '.join(names)}")
        addresses[name] = checked_ssh_address(address)
    return addresses


def checked_ssh_address(address: str) -> str:
    """Reject a destination that ssh would take for an option or a command. Raises ValueError."""
    if address.startswith("-") or " " in address or not address.isprintable():
        raise ValueError(
            f"invalid SSH address {address!r}; use an alias, [USER@]HOST or "
            "ssh://[USER@]HOST:PORT, and put options in ~/.ssh/config"
        )
    return address


def _member(name: str, hosts: Sequence[str], others: Sequence[PlannedMember]) -> PlannedMember:
    first, port = _split(hosts[0])
    for host in (first, *hosts[1:]):
        _check_host(host)
    if first.startswith("*"):
        raise ValueError(
            f"{name}: the first host is advertised, so it cannot be the wildcard {first}"
        )
    used = [each.place.client_port for each in others if each.place.host == first]
    if port == 0:
        port = max(used) + 2 if used else CLIENT_PORT
    elif any(abs(port - each) < 2 for each in used):
        raise ValueError(f"{name}: another member uses {first}:{port}, or the port next to it")
    place = MemberAddress(name, first, client_port=port, peer_port=port + 1, scheme="https")
    return PlannedMember(place, tuple(dict.fromkeys((first, *hosts[1:]))))


def _split(text: str) -> tuple[str, int]:
    """Split HOST[:PORT]. The port is 0 if it is omitted."""
    if text.count(":") != 1 and not text.startswith("["):
        return text, 0
    host, _, port = text.removeprefix("[").rpartition("]:" if text.startswith("[") else ":")
    if not host and text.endswith("]"):
        return text[1:-1], 0
    if not (port.isascii() and port.isdecimal() and 0 < int(port) <= PORT_MAX):
        raise ValueError(f"expected HOST:PORT with a port from 1 to {PORT_MAX}, not {text!r}")
    return host, int(port)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _check_host(host: str) -> None:
    if _is_address(host) and "%" not in host:
        if ipaddress.ip_address(host).is_unspecified:
            raise ValueError(f"{host} cannot be advertised; use the member's own address")
    elif not _HOST_NAME.fullmatch(host) or host.rpartition(".")[2].isdecimal():
        raise ValueError(f"neither an address nor a host name: {host!r}")


def settings(
    member: PlannedMember,
    cluster: Sequence[PlannedMember],
    *,
    folder: str,
    data_dir: str,
    token: str,
    state: str,
) -> dict[str, Any]:
    """Build the settings for a member's configuration file.

    `folder` is the directory that will hold the member's certificates on the member's host.
    """
    place = member.place
    return {
        "name": member.name,
        "data-dir": data_dir,
        "listen-client-urls": place.listen_client_urls,
        "advertise-client-urls": place.client_url,
        "listen-peer-urls": place.listen_url(place.peer_port),
        "initial-advertise-peer-urls": place.peer_url,
        "initial-cluster": ",".join(f"{each.name}={each.place.peer_url}" for each in cluster),
        "initial-cluster-token": token,
        "initial-cluster-state": state,
        "client-transport-security": _security(folder, "server.pem", "ca.pem"),
        "peer-transport-security": _security(folder, "peer.pem", "peer-ca.pem"),
    }


def _security(folder: str, identity: str, authority: str) -> dict[str, Any]:
    return {
        "cert-file": f"{folder}/{identity}",
        "key-file": f"{folder}/{identity}",
        "trusted-ca-file": f"{folder}/{authority}",
        "client-cert-auth": True,
    }


def configuration(values: Mapping[str, Any]) -> bytes:
    """Serialize settings as a YAML configuration file."""
    title = "# Start with: etcd --config-file FILE. Any etcd flag can be set here.\n"
    return (title + dump(values)).encode()


def directory_of(values: Mapping[str, Any]) -> str:
    """Return the directory from which a member reads its certificates. Raises KeyError."""
    return os.path.dirname(str(values["peer-transport-security"]["cert-file"]))


def member_of(values: Mapping[str, Any]) -> PlannedMember:
    """Return the member that a configuration file describes. Raises KeyError, ValueError."""
    (member,) = members_from([f"{values['name']}={_host_port(values['advertise-client-urls'])}"])
    _, peer_port = _split(_host_port(values["initial-advertise-peer-urls"]))
    return replace(member, place=replace(member.place, peer_port=peer_port))


def _host_port(urls: Any) -> str:
    return next(iter(listed(urls)), "").partition("://")[2].rstrip("/")
