"""The member and alarm classes of the python-etcd3 API."""

from collections.abc import Iterator, Sequence
from typing import Protocol, cast


class Alarm:
    """An active alarm.

    Attributes:
        alarm_type (int): `etcdrpc.NOSPACE` or `etcdrpc.CORRUPT`.
        member_id (int): The ID of the member that the alarm is about.
    """

    def __init__(self, alarm_type: int, member_id: int) -> None:
        self.alarm_type = alarm_type
        self.member_id = member_id


class MemberClient(Protocol):
    """The methods of `Etcd3Client` that a `Member` calls."""

    def remove_member(self, member_id: int) -> None: ...

    def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None: ...

    def list_alarms(self, member_id: int) -> Iterator[Alarm]: ...


class Member:
    """A member of the cluster, returned by `Etcd3Client.members` and `add_member`.

    Attributes:
        id (int): The member ID.
        name (str): The member's name.
        peer_urls (Sequence[str]): The URLs at which other members reach this member.
        client_urls (Sequence[str]): The URLs advertised to clients.
    """

    def __init__(
        self,
        id: int,
        name: str,
        peer_urls: Sequence[str],
        client_urls: Sequence[str],
        etcd_client: MemberClient | None = None,
    ) -> None:
        self.id = id
        self.name = name
        self.peer_urls = peer_urls
        self.client_urls = client_urls
        self._etcd_client = cast(MemberClient, etcd_client)

    def __str__(self) -> str:
        return f"Member {self.id}: peer urls: {self.peer_urls}, client urls: {self.client_urls}"

    def remove(self) -> None:
        """Remove this member from the cluster."""
        self._etcd_client.remove_member(self.id)

    def update(self, peer_urls: Sequence[str]) -> None:
        """Replace this member's peer URLs.

        Args:
            peer_urls: The new peer URLs.
        """
        self._etcd_client.update_member(self.id, peer_urls)

    @property
    def active_alarms(self) -> Iterator[Alarm]:
        """The active alarms of the whole cluster.

        The request contains this member's ID, but the server does not filter alarms by member.
        """
        return self._etcd_client.list_alarms(member_id=self.id)
