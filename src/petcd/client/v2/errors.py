"""The v2 client's exceptions. `str(error)` matches the message of etcd's v2 client.

```
V2Failure
  NoEndpoints  DeadlinePassed  BadUrl  UnexpectedStatus  InvalidResponse  Refused
  EndpointFailure      one endpoint failed
  ClusterUnavailable   all endpoints failed
  KeysError            an error response from the keys API: code, message, cause, index
```
"""

from collections.abc import Sequence


class V2Failure(Exception):
    """The base class of all errors from v2 requests."""


class NoEndpoints(V2Failure):
    def __init__(self) -> None:
        super().__init__("client: no endpoints available")


class DeadlinePassed(V2Failure):
    """The deadline for the whole command has passed."""

    def __init__(self) -> None:
        super().__init__("context deadline exceeded")


class BadUrl(V2Failure):
    """A user-supplied URL is invalid."""


class UnexpectedStatus(V2Failure):
    def __init__(self, status: int) -> None:
        super().__init__(f"unexpected status code {status}")


class InvalidResponse(V2Failure):
    """The response is not the JSON that etcd sends."""

    def __init__(self) -> None:
        super().__init__(
            "client: response is invalid json. The endpoint is probably not valid etcd cluster "
            "endpoint"
        )


class Refused(V2Failure):
    """The server rejected the request. The message gives the reason."""


class EndpointFailure(V2Failure):
    """A request to one endpoint failed.

    `connecting` is True if the cause was the network connection: it could not be established, it
    broke, or dialing timed out.
    """

    def __init__(self, text: str, connecting: bool = False) -> None:
        super().__init__(text)
        self.connecting = connecting


class ClusterUnavailable(V2Failure):
    """Every endpoint failed."""

    def __init__(self, failures: Sequence[EndpointFailure]) -> None:
        self.failures = tuple(failures)
        listed = "".join([f"; error #{n}: {failure}\n" for n, failure in enumerate(failures)])
        super().__init__("client: etcd cluster is unavailable or misconfigured" + listed)

    def detail(self) -> str:
        """Return one line for each endpoint's failure."""
        return "".join([f"error #{n}: {failure}\n" for n, failure in enumerate(self.failures)])


class KeysError(V2Failure):
    """An error response from the keys API.

    `index` is the store's index (the etcd index) at the time of the error.
    """

    def __init__(self, code: int, message: str, cause: str, index: int) -> None:
        super().__init__(f"{code}: {message} ({cause}) [{index}]")
        self.code = code
        self.index = index


def is_connecting(error: V2Failure) -> bool:
    """Return whether `error` means that no member was reached.

    This is the case if every endpoint that was tried had a connection failure, or if the deadline
    passed.
    """
    if isinstance(error, ClusterUnavailable):
        return all(failure.connecting for failure in error.failures)
    if isinstance(error, EndpointFailure):
        return error.connecting
    return isinstance(error, DeadlinePassed)
