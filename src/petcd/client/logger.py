"""The `petcd.client` logger. Until the application configures `logging`, it prints only errors.

etcdctl does not use this logger: it writes the Go client's log lines, which `log` formats.
"""

import logging

LOGGER = logging.getLogger("petcd.client")


class _LastResort(logging.Handler):
    """Passes a record to `logging.lastResort` if the application has no handler for it."""

    def emit(self, record: logging.LogRecord) -> None:
        logger: logging.Logger | None = LOGGER
        while logger is not None:
            if any(
                not isinstance(each, _LastResort | logging.NullHandler) for each in logger.handlers
            ):
                return
            logger = logger.parent if logger.propagate else None
        if logging.lastResort is not None:
            logging.lastResort.handle(record)


LOGGER.addHandler(_LastResort(logging.ERROR))
