"""The exit codes of the v2 commands, and the exception that makes a command exit."""

SUCCESS = 0
ERROR = 1
BAD_CONNECTION = 2
NO_SUCH_COMMAND = 3
SERVER_ERROR = 4
NOT_HEALTHY = 5
BAD_ARGUMENTS = 128


class CommandFailed(Exception):
    """Makes the command print `text` to stderr, without a prefix, and exit with `code`."""

    def __init__(self, text: str, code: int = ERROR) -> None:
        super().__init__(text)
        self.code = code
