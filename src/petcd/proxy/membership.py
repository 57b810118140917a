"""Fetches the cluster's member list for proxy mode and stores it in a file.

Every member's peer port lists all members' URLs at `/members`. The last known peer URLs are stored
in `<data-dir>/proxy/cluster`, so a proxy can find the cluster even after its initial members have
been removed:

    {"PeerURLs":["http://10.0.0.8:2380","http://10.0.0.14:2380"]}

Source: etcd's v2 proxy.
"""

import json
import os
from collections.abc import Sequence
from typing import NamedTuple

from petcd.base.output_file import OutputFile
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed

RESPONSE_TIMEOUT_S = 10.0
DIRECTORY_MODE = 0o700


class Members(NamedTuple):
    """URLs of all members, sorted."""

    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]


class MembersUnknown(Exception):
    """No member returned the member list. The message contains each member's error."""


async def ask_members(client: HttpClient, peer_urls: Sequence[str]) -> Members:
    """Return the member list from the first member that responds. Raises MembersUnknown."""
    faults = []
    for url in peer_urls:
        try:
            response = await client.fetch(url, "GET", "/members", timeout_s=RESPONSE_TIMEOUT_S)
            if response.status != 200:
                raise ValueError(f"status {response.status}")
            return parse_members(response.body)
        except (ExchangeFailed, OSError, ValueError) as error:
            faults.append(f"{url}: {' '.join(str(error).split()) or type(error).__name__}")
    raise MembersUnknown("; ".join(faults) or "no peer URL is known")


def parse_members(body: bytes) -> Members:
    """Parse the response of `/members`. Raises ValueError."""
    document = _read_json(body)
    if not isinstance(document, list) or not all(isinstance(each, dict) for each in document):
        raise ValueError("the response is not a list of members")
    return Members(_urls(document, "peerURLs"), _urls(document, "clientURLs"))


def _read_json(body: bytes) -> object:
    try:
        found: object = json.loads(body)
    except RecursionError:
        raise ValueError("nested too deeply") from None
    return found


def _urls(members: Sequence[dict[str, object]], key: str) -> tuple[str, ...]:
    found: list[str] = []
    for member in members:
        urls = member.get(key) or []  # a member that never started has no client URLs
        if not isinstance(urls, list) or not all(isinstance(url, str) for url in urls):
            raise ValueError(f"{key} is not a list of URLs")
        found += urls
    return tuple(sorted(found))


class ClusterFile:
    """The file that stores the last known peer URLs. Call `make_directory` before `save`."""

    def __init__(self, data_dir: str) -> None:
        self.path = os.path.join(data_dir, "proxy", "cluster")

    def load(self) -> tuple[str, ...] | None:
        """Return the stored peer URLs, or None if the file does not exist.

        Raises OSError, or ValueError if the file is malformed.
        """
        try:
            with open(self.path, "rb") as file:
                document = _read_json(file.read())
        except FileNotFoundError:
            return None
        if not isinstance(document, dict) or "PeerURLs" not in document:
            raise ValueError(f"{self.path}: expected PeerURLs")
        return _urls([document], "PeerURLs")

    def make_directory(self) -> None:
        """Create the `proxy` directory, which marks the data directory as a proxy's. Raises
        OSError."""
        os.makedirs(os.path.dirname(self.path), DIRECTORY_MODE, exist_ok=True)

    def save(self, peer_urls: Sequence[str]) -> None:
        """Replace the file atomically. Raises OSError."""
        text = json.dumps({"PeerURLs": list(peer_urls)}, separators=(",", ":"))
        with OutputFile(self.path) as output:
            output.file.write(text.encode())
            output.publish()
