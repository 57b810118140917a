"""A member of the cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol


class Alarm:
    """An alarm of a member."""

    def __init__(self, alarm_type: int, member_id: int) -> None:
        self.alarm_type = alarm_type
        self.member_id = member_id


class MemberClient(Protocol):
    """The methods of `Etcd3Client` that a `Member` calls."""

    def remove_member(self, member_id: int) -> None: ...

    def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None: ...

    def list_alarms(self, member_id: int) -> Iterator[Alarm]: ...


class Member:
    """`peer_urls` are for the other members, `client_urls` for clients."""

    def __init__(
        self,
        id: int,
        name: str,
        peer_urls: Sequence[str],
        client_urls: Sequence[str],
        etcd_client: MemberClient,
    ) -> None:
        self.id = id
        self.name = name
        self.peer_urls = peer_urls
        self.client_urls = client_urls
        self._etcd_client = etcd_client

    def __str__(self) -> str:
        return f"Member {self.id}: peer urls: {self.peer_urls}, client urls: {self.client_urls}"

    def remove(self) -> None:
        """Remove it from the cluster."""
        self._etcd_client.remove_member(self.id)

    def update(self, peer_urls: Sequence[str]) -> None:
        """Say at which URLs the others find it from now on."""
        self._etcd_client.update_member(self.id, peer_urls)

    @property
    def active_alarms(self) -> Iterator[Alarm]:
        """Its alarms."""
        return self._etcd_client.list_alarms(member_id=self.id)
