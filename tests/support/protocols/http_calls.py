"""HTTP requests as curl would send them, and their responses."""

import json
from http.client import HTTPConnection, HTTPResponse
from typing import NamedTuple


class Reply(NamedTuple):
    """A response; header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes


class HttpCalls:
    """One connection to a server; `always` are headers of all requests."""

    def __init__(self, host: str, port: int, **always: str) -> None:
        self._always = always
        self._connection = HTTPConnection(host, port, timeout=20)

    def __call__(self, method: str, target: str, body: bytes = b"", **headers: str) -> Reply:
        fields = {name.replace("_", "-"): text for name, text in (self._always | headers).items()}
        self._connection.request(method, target, body, fields)
        answer = self._connection.getresponse()
        found = {name.lower(): text for name, text in answer.getheaders()}
        return Reply(answer.status, found, answer.read())

    def close(self) -> None:
        self._connection.close()


class Message(NamedTuple):
    """A message of an event stream. `data` is None if the message has only an ID."""

    id: int
    event: str
    data: dict | None


class EventSource:
    """What a browser does with an event stream: `last_id` is what it would resume with."""

    def __init__(self, host: str, port: int, target: str, last_id: int = 0) -> None:
        self._connection = HTTPConnection(host, port, timeout=20)
        headers = {"Accept": "text/event-stream"}
        if last_id:
            headers["Last-Event-ID"] = str(last_id)
        self._connection.request("GET", target, headers=headers)
        self.answer: HTTPResponse = self._connection.getresponse()
        self.last_id = last_id

    def block(self) -> dict[str, str] | None:
        """The fields up to the next empty line; None at the end."""
        fields = {}
        while line := self.answer.readline().decode():
            if line == "\n":
                return fields
            name, _, text = line.rstrip("\n").partition(":")
            fields[name] = text.removeprefix(" ")
        return None

    def next(self) -> Message | None:
        """The next message or id."""
        while (fields := self.block()) is not None:
            self.last_id = int(fields.get("id", self.last_id))
            if "id" in fields:
                data = json.loads(fields["data"]) if "data" in fields else None
                return Message(self.last_id, fields.get("event", "message"), data)
        return None

    def close(self) -> None:
        self.answer.close()
        self._connection.close()
