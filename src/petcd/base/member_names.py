"""Translates the member IDs in a message into names and peer URLs.

Messages that anonymous clients can read, such as metric labels, identify members only by their
hexadecimal IDs. A reader that has the member list adds the details.
"""

import re
from collections.abc import Iterable, Sequence

URLS_OF = "the peer URLs of "
_MENTION = re.compile(rf"(?:{URLS_OF})?\b[0-9a-f]+\b")


def with_names(message: str, members: Iterable[tuple[int, str, Sequence[str]]]) -> str:
    """Replace each ID with the member's name, and `URLS_OF` plus an ID with its peer URLs."""
    known = {}
    for member_id, name, peer_urls in members:
        known[f"{member_id:x}"] = name
        known[f"{URLS_OF}{member_id:x}"] = ",".join(peer_urls)
    return _MENTION.sub(lambda found: known.get(found[0]) or found[0], message)
