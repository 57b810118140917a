"""The error type of the embedded server. Client errors are in `petcd.client.errors`."""


class ServerError(Exception):
    """`petcd.Server` could not start or perform an operation. The message gives the reason."""
