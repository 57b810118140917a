"""Hints for a person who types `get` or `watch` from a v2 tutorial, and gets the v3 command.

The v3 commands are silent where the v2 commands report a missing key or read `name` as `/name`.
A hint goes to stderr, and only if stdout and stderr are terminals and `ETCDCTL_API` is not set.
Scripts therefore see no additional output and cause no additional request.
"""

import time

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.environment import API_VARIABLE
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.ranges import prefix_end

LOOKUP_S = 0.5
"""The longest time for which a hint may delay the first event of a watch."""
_ADVICE = f"If you follow a tutorial for the v2 API, set {API_VARIABLE}=2."


def wants_hints(session: Session) -> bool:
    """Return whether a person reads the output, and has not chosen an API."""
    return session.console.is_interactive() and not session.env.get(API_VARIABLE)


def hint_at_missing_key(session: Session) -> None:
    """Explain why `get` printed nothing."""
    session.console.error_line(f"Hint: no key matches, so the v3 API prints nothing. {_ADVICE}")


def hint_at_absolute_name(session: Session, key: bytes) -> None:
    """Print a hint if the watched `key` is relative, and `/key` exists as a key or directory."""
    if key.startswith(b"/"):
        return
    absolute, until = b"/" + key, time.monotonic() + LOOKUP_S
    directory = absolute.rstrip(b"/") + b"/"
    for start, end in (absolute, b""), (directory, prefix_end(directory)):
        request = RangeRequest(key=start, range_end=end, limit=1, keys_only=True, serializable=True)
        found = session.try_read(methods.RANGE, request, RangeResponse, until - time.monotonic())
        if found is not None and found.kvs:
            text = f"Hint: the v3 API watches {quote(key)}, not {quote(absolute)}. {_ADVICE}"
            session.console.error_line(text)
            return
