"""The v2 keys API: requests to `/v2/keys`, and the nodes in their responses."""

from collections.abc import Callable

from petcd.base.go_text.json_strings import json_string
from petcd.base.go_text.numbers import is_digits
from petcd.client.v2.cluster import Cluster, json_object
from petcd.client.v2.errors import InvalidResponse, KeysError, Refused
from petcd.client.v2.exchange import Request, Response
from petcd.client.v2.url import Url, clean_path, escape_form, escape_path

TOO_LARGE = 413
FORM = "application/x-www-form-urlencoded"


class Node:
    """A key or directory.

    `nodes` lists a directory's children, and is None if the response had no `nodes` field. A
    `ttl_s` of 0 means no TTL.
    """

    __slots__ = (
        *("created_index", "expiration", "is_dir", "key", "modified_index"),
        *("nodes", "ttl_s", "value"),
    )

    def __init__(self, fields: object) -> None:
        if not isinstance(fields, dict):
            raise InvalidResponse
        self.key = _typed(fields.get("key", ""), str)
        self.is_dir = _typed(fields.get("dir", False), bool)
        self.value = _typed(fields.get("value", ""), str)
        self.created_index = _typed(fields.get("createdIndex", 0), int)
        self.modified_index = _typed(fields.get("modifiedIndex", 0), int)
        self.expiration = _typed(fields.get("expiration", ""), str)
        self.ttl_s = _typed(fields.get("ttl", 0), int)
        below = fields.get("nodes")
        self.nodes = None if below is None else [Node(item) for item in _typed(below, list)]

    def json(self) -> str:
        """Format the node as JSON, with the same fields and field order as the Go client."""
        nodes = "null" if self.nodes is None else f"[{','.join([n.json() for n in self.nodes])}]"
        return "".join(
            [
                f'{{"key":{json_string(self.key)}',
                ',"dir":true' if self.is_dir else "",
                f',"value":{json_string(self.value)},"nodes":{nodes}',
                f',"createdIndex":{self.created_index},"modifiedIndex":{self.modified_index}',
                f',"expiration":{json_string(self.expiration)}' if self.expiration else "",
                f',"ttl":{self.ttl_s}}}' if self.ttl_s else "}",
            ]
        )


class Event:
    """A response from the keys API. `index` is the store's index at the time of the response."""

    __slots__ = ("action", "index", "node", "previous")

    def __init__(self, response: Response) -> None:
        fields = json_object(response.body)
        self.action = _typed(fields.get("action", ""), str)
        self.node = Node(fields.get("node"))
        previous = fields.get("prevNode")
        self.previous = None if previous is None else Node(previous)
        index = response.headers.get("x-etcd-index", "")
        self.index = int(index) if is_digits(index) else 0

    def json(self) -> str:
        """Format the event as one line of JSON."""
        previous = "null" if self.previous is None else self.previous.json()
        action = json_string(self.action)
        return f'{{"action":{action},"node":{self.node.json()},"prevNode":{previous}}}'


def _typed[Kind](value: object, kind: type[Kind]) -> Kind:
    if not isinstance(value, kind):
        raise InvalidResponse
    return value


class Keys:
    """Sends requests to the v2 keys API.

    Every method raises V2Failure if it fails. The `until` argument of a method is its deadline in
    monotonic time, or None for no deadline.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._seen: dict[str, tuple[int, int]] = {}  # by key: the last index, and its event count

    def get(
        self,
        key: str,
        until: float | None,
        recursive: bool = False,
        sort: bool = False,
        quorum: bool = False,
    ) -> Event:
        """Read a key, or a directory with its children."""
        query = {"recursive": _flag(recursive), "sorted": _flag(sort), "quorum": _flag(quorum)}
        return _event(self._cluster.ask(lambda url: _of(url, "GET", key, query), until))

    def set(
        self,
        key: str,
        value: str | None,
        until: float | None,
        ttl_s: int = 0,
        prev_exist: bool | None = None,
        prev_value: str = "",
        prev_index: int = 0,
    ) -> Event:
        """Write a key, or a directory if `value` is None. A `ttl_s` of 0 or less means no TTL."""
        query, form = {}, {}
        if value is None:
            query["dir"] = "true"
        else:
            form["value"] = value
            if prev_value:
                query["prevValue"] = prev_value
        if prev_index:
            query["prevIndex"] = _unsigned(prev_index)
        if prev_exist is not None:
            query["prevExist"] = _flag(prev_exist)
        if ttl_s > 0:
            form["ttl"] = str(ttl_s)
        return _event(
            self._cluster.ask(
                lambda url: _of(url, "PUT", key, query, form),
                until,
                one_shot=prev_exist is False,
            )
        )

    def create_in_order(self, directory: str, value: str, until: float | None, ttl_s: int) -> Event:
        """Create an in-order key in a directory. The server generates the key's name."""
        form = {"value": value}
        if ttl_s > 0:
            form["ttl"] = str(ttl_s)
        return _event(self._cluster.ask(lambda url: _of(url, "POST", directory, {}, form), until))

    def delete(
        self,
        key: str,
        until: float | None,
        is_dir: bool = False,
        recursive: bool = False,
        prev_value: str = "",
        prev_index: int = 0,
    ) -> Event:
        """Delete a key or directory. With `recursive`, also delete its children."""
        query = {}
        if prev_value:
            query["prevValue"] = prev_value
        if prev_index:
            query["prevIndex"] = _unsigned(prev_index)
        if is_dir:
            query["dir"] = "true"
        if recursive:
            query["recursive"] = "true"
        return _event(
            self._cluster.ask(lambda url: _of(url, "DELETE", key, query), until, one_shot=True)
        )

    def next_event(
        self,
        key: str,
        wait_index: int,
        recursive: bool,
        until: float | None = None,
        on_head: Callable[[Response], None] | None = None,
    ) -> Event:
        """Wait for the first event on `key` whose index is `wait_index` or higher.

        If `wait_index` is 0, wait for the next change from now on. In petcd, an index can have
        several events. After one of them, the next index yields the others first. `on_head` sees
        the headers of each poll before the wait.
        """
        query = {"wait": "true", "waitIndex": str(wait_index), "recursive": _flag(recursive)}
        index, count = self._seen.get(key, (0, 0))
        count = count if recursive and wait_index == index + 1 else 0

        def request(url: Url) -> Request:
            poll = _of(url, "GET", key, query)
            poll.headers["X-Petcd-Events-Seen"] = str(count)  # etcd ignores it.
            poll.on_head = on_head
            return poll

        while not (response := self._cluster.ask(request, until, long_poll=True)).body:
            pass
        self._seen.pop(key, None)  # After an error, the caller reads the whole directory.
        event = _event(response)
        found = event.node.modified_index
        self._seen[key] = found, count + 1 if found == index else 1
        return event


def _of(
    url: Url, method: str, key: str, query: dict[str, str], form: dict[str, str] | None = None
) -> Request:
    slash = "" if not key or key.startswith("/") else "/"
    target = escape_path(clean_path(f"{url.path}/v2/keys{slash}{key}"))
    if query:
        target += "?" + escape_form(query)
    if method == "GET":
        return Request(method, target)
    return Request(method, target, None if form is None else escape_form(form), FORM)


def _flag(value: bool) -> str:
    return "true" if value else "false"


def _unsigned(number: int) -> str:
    return str(number % (1 << 64))


def _event(response: Response) -> Event:
    if response.status in (200, 201):
        return Event(response)
    if response.status == TOO_LARGE:
        raise Refused("the server rejected the request as too large (status 413)")
    fields = json_object(response.body)
    raise KeysError(
        _typed(fields.get("errorCode", 0), int),
        _typed(fields.get("message", ""), str),
        _typed(fields.get("cause", ""), str),
        _typed(fields.get("index", 0), int),
    )
