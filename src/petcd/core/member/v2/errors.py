"""Reasons for rejecting a v2 request. `api.v2.errors` has the codes and messages.

`cause` is the path or failed comparison that the response names. `index` is the store's revision
when the request was evaluated.
"""


class V2Rejected(Exception):
    """Base class of v2 rejections.

    A rejected request changes nothing and does not increment the store's revision.
    """

    def __init__(self, cause: str, index: int) -> None:
        super().__init__(cause)
        self.cause = cause
        self.index = index


class NodeNotFound(V2Rejected):
    """The node does not exist. `cause` is the path up to its first missing component."""


class CompareFailed(V2Rejected):
    """prevValue or prevIndex does not match the node."""


class NotAFile(V2Rejected):
    """The request needs a file, but the node is a directory."""


class NotADirectory(V2Rejected):
    """The request needs a directory, but found a file. `cause` is the file's path."""


class NodeExists(V2Rejected):
    """The node to create already exists."""


class RootReadOnly(V2Rejected):
    """The root cannot be replaced or removed."""


class DirectoryNotEmpty(V2Rejected):
    """A non-recursive delete named a directory that is not empty."""


class HistoryCleared(V2Rejected):
    """The events from the requested index have been compacted."""
