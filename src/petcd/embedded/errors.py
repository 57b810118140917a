"""The error types of the embedded server. Client errors are in `petcd.client.errors`."""


class ServerError(Exception):
    """`petcd.Server` could not start or perform an operation. The message gives the reason."""


class MemberRemoved(ServerError):
    """A production member was removed from its cluster, and cannot run with its data again."""
