"""Finds retired members that SSH cannot reach, but that may still serve clients.

A firewall may close either port to either side, so the client and peer URLs are tried from every
member's host and from the admin machine. The functions raise ToolError.
"""

import socket
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from urllib.parse import urlsplit

from petcd.tools.apply import preflight
from petcd.tools.apply.ordering import Target
from petcd.tools.apply.site import Site, for_each
from petcd.tools.cluster_files.settings_file import listed

_CONNECT_TIMEOUT_S = 3.0
_CLIENT_PORT = 2379


def answering(site: Site, exempt: Collection[Target] = ()) -> dict[Target, str]:
    """Return a URL at which each unreachable retired member accepts connections."""
    hosts = {member.host for member in site.members}
    lost = {
        retired: _urls(site, retired)
        for retired in site.retired
        if retired.host in site.unreachable and retired.host not in hosts
        if retired not in exempt and not site.is_given_up(retired)
    }
    if not lost:
        return {}
    urls = {url for own in lost.values() for url in own}
    failed = for_each(
        lambda member: preflight.failed_connections(site.login(member), urls), site.reachable()
    )
    found = {url for closed in failed.values() for url in urls - closed.keys()}
    found.update(*for_each(lambda retired: open_urls(lost[retired]), lost).values())
    return {retired: url for retired, own in lost.items() for url in own if url in found}


def open_urls(urls: Iterable[str]) -> set[str]:
    """Return the URLs to whose port this machine can connect."""
    found = set()
    for url in urls:
        parts = urlsplit(url)
        with suppress(OSError):
            socket.create_connection((parts.hostname, parts.port or 0), _CONNECT_TIMEOUT_S).close()
            found.add(url)
    return found


def refusal(found: Mapping[Target, str]) -> str:
    """Say why the members of `answering` may be a second cluster, and what to do."""
    lines = [
        f"the retired {retired.name} has no SSH login, but still accepts connections at {url}"
        for retired, url in found.items()
    ]
    lines.append(
        "The old cluster may still run, and have writes that no other host has. Restore SSH, and "
        "run this command again, or power the host off. If another machine has that address now, "
        f"pass --discard-writes {','.join(retired.host for retired in found)}, and then run "
        f"`petcd init --forget {','.join(retired.name for retired in found)}`."
    )
    return "\n".join(lines)


def _urls(site: Site, retired: Target) -> list[str]:
    """A rebuilt directory has only the peer URL of a retired member."""
    usual = f"{retired.peer_url.rpartition(':')[0]}:{_CLIENT_PORT}"
    return [*listed(site.settings(retired).get("advertise-client-urls", usual)), retired.peer_url]
