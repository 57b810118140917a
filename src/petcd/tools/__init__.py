"""The logic of the operator commands. Their flags and output are in `petcd.cli`."""


class ToolError(Exception):
    """An operation failed. The command prints the message and exits with code 1."""
