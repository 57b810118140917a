"""The `petcd.client` logger. It prints nothing until the application configures `logging`.

etcdctl does not use this logger: it writes the Go client's log lines, which `log` formats.
"""

import logging

LOGGER = logging.getLogger("petcd.client")
LOGGER.addHandler(logging.NullHandler())
