"""The `petcd.client` logger. Until the application configures `logging`, it prints only errors.

etcdctl does not use this logger: it writes the Go client's log lines, which `log` formats.
"""

import logging

LOGGER = logging.getLogger("petcd.client")


class _LastResort(logging.Handler):
    """Passes a record to `logging.lastResort` if the application has no handler for it."""

    def emit(self, record: logging.LogRecord) -> None:
        is_inherited = LOGGER.propagate and LOGGER.parent and LOGGER.parent.hasHandlers()
        if LOGGER.handlers == [self] and not is_inherited and logging.lastResort:
            logging.lastResort.handle(record)


LOGGER.addHandler(_LastResort(logging.ERROR))
