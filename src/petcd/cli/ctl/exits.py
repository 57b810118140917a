"""The exit codes of etcdctl, and the exceptions that make a command exit."""

SUCCESS = 0
ERROR = 1
BAD_CONNECTION = 2
INVALID_INPUT = 3
BAD_FEATURE = 4
INTERRUPTED = 5
IO_ERROR = 6
BAD_ARGUMENTS = 128


class CommandError(Exception):
    """Makes the command print `Error: <text>` to stderr and exit with `code`."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class Ended(Exception):
    """Makes the command exit with `code` without printing anything more."""

    def __init__(self, code: int) -> None:
        super().__init__(code)
        self.code = code
