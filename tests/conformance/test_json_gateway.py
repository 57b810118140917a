"""The same random JSON requests to the gateways of petcd and of etcd get the same responses.

    PETCD_DIFF_SEED=7 PETCD_DIFF_OPERATIONS=20000 ./dev test tests/conformance/test_json_gateway.py

Statuses, errors and fields are equal, byte for byte but for ids. `EXCUSES` has what may differ.
"""

import contextlib
import http.client
import os
import random
import re
from collections import Counter, deque

import pytest

from tests.support.comparison.peers import start
from tests.support.comparison.random_json import random_request

OPERATIONS = int(os.environ.get("PETCD_DIFF_OPERATIONS", "1500"))
SEED = os.environ.get("PETCD_DIFF_SEED", "2379")
if SEED == "random":
    SEED = str(random.randrange(1 << 31))
SHOWN = 6
# Ids of clusters, members and leases that a server has chosen, and what depends on the moment.
CHOSEN = re.compile(
    rb'"(cluster_id|member_id|raft_term|TTL|ID|clientURLs|peerURLs)":("\d*"|\[.*?\]),?'
)
# Intentional differences: a text in both responses or in the request, and the reason.
EXCUSES = {
    rb"for enum|looking for beginning of value": "escapes in names and numbers are undone first",
}

pytestmark = pytest.mark.real_etcd


class Gateway:
    """The gateway of a fresh server."""

    def __init__(self, kind: str) -> None:
        self._peer = start(kind, "--max-txn-ops", "8", "--bcrypt-cost", "4")
        port = self._peer.server.port
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)

    def ask(self, path: str, body: bytes) -> tuple[int, str | None, bytes]:
        """The status, content type and body of the response, which must match."""
        self._connection.request("POST", path, body)
        answer = self._connection.getresponse()
        return answer.status, answer.getheader("Content-Type"), CHOSEN.sub(b"", answer.read())

    def close(self) -> None:
        self._connection.close()
        self._peer.close()


def is_excused(body: bytes, answers: tuple[bytes, bytes]) -> bool:
    return b"\\" in body and any(
        re.search(excuse, answer) for excuse in EXCUSES for answer in answers
    )


@pytest.mark.timeout(1800)
def test_random_requests_get_the_same_responses_as_on_etcd() -> None:
    print(f"PETCD_DIFF_SEED={SEED}")
    chance = random.Random(int(SEED))
    recent: deque[str] = deque(maxlen=SHOWN)
    statuses: Counter[int] = Counter()
    with contextlib.ExitStack() as stack:
        petcd, etcd = (
            stack.enter_context(contextlib.closing(Gateway(kind))) for kind in ("petcd", "etcd")
        )
        for number in range(OPERATIONS):
            path, body = random_request(chance)
            ours, theirs = petcd.ask(path, body), etcd.ask(path, body)
            recent.append(f"{path} {body!r}")
            statuses[theirs[0]] += 1
            if ours != theirs and not is_excused(body, (ours[2], theirs[2])):
                told = "\n".join(recent)
                pytest.fail(
                    f"after {number} equal answers, PETCD_DIFF_SEED={SEED} repeats it\n{told}\n"
                    f"petcd: {ours}\netcd:  {theirs}",
                    pytrace=False,
                )
    print(dict(statuses))
    assert statuses[200] > OPERATIONS // 4 and statuses[400] > OPERATIONS // 4
