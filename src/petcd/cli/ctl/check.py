"""`etcdctl check perf` and `check datascale`: load tests for throughput and memory use."""

import asyncio
import os
import signal
from contextlib import suppress

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import BAD_FEATURE, ERROR, INVALID_INPUT, CommandError, Ended
from petcd.cli.ctl.output.bar import terminal_columns
from petcd.cli.ctl.output.progress import Progress
from petcd.cli.ctl.session import Session, decode
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.client import methods
from petcd.client.dialing import DialError
from petcd.client.errors import ClientError
from petcd.doctor.pages import Metrics, fetch
from petcd.tools.load_driver import Load, LoadDriver, Outcome
from petcd.wire.kv import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
)
from petcd.wire.maintenance import DefragmentRequest
from petcd.wire.ranges import prefix_end

PERF_S = 60
PERF_KEY_BYTES, PERF_VALUE_BYTES = 256, 1024
PERF_LOADS = {"s": (150, 50), "m": (1000, 200), "l": (8000, 500), "xl": (15000, 1000)}
"""Maps each workload size to (writes per second, number of clients)."""
RATE_SHARE_MIN = 0.9
SLOWEST_S_MAX = 0.5
STDDEV_S_MAX = 0.1

SCALE_KEY_BYTES, SCALE_VALUE_BYTES = 512, 512
SCALE_LOADS = {
    "s": (10_000, 50),
    "m": (100_000, 200),
    "l": (1_000_000, 500),
    "xl": (3_000_000, 1000),
}
"""Maps each workload size to (number of keys, number of clients)."""

_MODELS = {
    "s": "s",
    "small": "s",
    "m": "m",
    "medium": "m",
    "l": "l",
    "large": "l",
    "xl": "xl",
    "xLarge": "xl",
}
CLEANUP_S = 30.0
MEBIBYTE = 1 << 20
RANDOM_BYTES = 8


def _flags(prefix: str) -> tuple[Flag, ...]:
    return (
        Flag(
            "load",
            STRING,
            "s",
            "workload size: s (small), m (medium), l (large) or xl (xLarge)",
            guard=None,
        ),
        Flag(
            "prefix", STRING, prefix, "prefix for the test keys; must have no keys yet", guard=None
        ),
        Flag("auto-compact", BOOL, False, "compact the key history after the test", guard=None),
        Flag("auto-defrag", BOOL, False, "defragment each endpoint after the test", guard=None),
    )


class Check:
    """The steps that `check perf` and `check datascale` share: preparation, load generation and
    cleanup.
    """

    def __init__(self, session: Session) -> None:
        self.session = session
        self.prefix = os.fsencode(session.flags.string("prefix"))

    def model(self) -> str:
        """Return the workload size that `--load` selects. Raises CommandError if it is unknown."""
        name = self.session.flags.string("load")
        if name not in _MODELS:
            raise CommandError(BAD_FEATURE, f"unknown load option {name}")
        return _MODELS[name]

    def require_empty_prefix(self, advice: str) -> None:
        """Raise CommandError if keys exist under the prefix, because cleanup would delete them."""
        request = RangeRequest(key=self.prefix, range_end=prefix_end(self.prefix), limit=1)
        body = self.session.channel.unary(methods.RANGE, request.encode(), repeatable=True)
        if decode(RangeResponse, body).kvs:
            shown = self.session.flags.string("prefix")
            raise CommandError(
                INVALID_INPUT,
                f"prefix {quote(shown)} has keys. Delete with {advice.replace('%', shown)} first",
            )

    def drive(self, load: Load, key_bytes: int, value_bytes: int, in_seconds: bool) -> Outcome:
        """Run the workload `load`, writing random keys, and show a progress line.

        Progress is measured in elapsed seconds if `in_seconds` is true, and in the number of writes
        otherwise.
        """
        session = self.session
        progress = Progress(
            console=session.console,
            total=PERF_S if in_seconds else load.calls,
            columns=terminal_columns(1),
        )
        credentials = session.channel.credentials
        token = credentials.token if credentials is not None else b""
        if token:
            # An etcd member rejects `token` until it has applied the login. A second login at
            # a member returns only after that. The load driver handles members that are down.
            for text in session.endpoint_texts:
                with suppress(ClientError):
                    session.open_channel([text]).close()
        endpoints = [session.parsed(text) for text in session.endpoint_texts]
        driver = LoadDriver(
            endpoints=endpoints,
            load=load,
            path=methods.PUT,
            next_body=RandomPut(self.prefix, key_bytes, value_bytes),
            metadata=((b"token", token),) if token else (),
            on_tick=lambda elapsed_s, done: progress.show(
                int(elapsed_s) if in_seconds else done, elapsed_s
            ),
            tls=session.tls_for(endpoints),
        )
        signal.signal(signal.SIGINT, lambda number, frame: setattr(driver, "stopping", True))
        try:
            driver.connect()
            outcome = driver.run()
        except DialError as error:
            raise CommandError(ERROR, str(error)) from None
        finally:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            driver.close()
        progress.finish()
        return outcome

    def clean_up(self) -> int:
        """Delete the written keys and return the resulting revision. Raises ClientError."""
        request = DeleteRangeRequest(key=self.prefix, range_end=prefix_end(self.prefix))
        body = self.session.channel.unary(methods.DELETE_RANGE, request.encode(), CLEANUP_S)
        header = decode(DeleteRangeResponse, body).header
        return header.revision if header is not None else 0

    def compact(self, revision: int) -> None:
        """Compact the history up to `revision` if `--auto-compact` is set."""
        if not self.session.flags.boolean("auto-compact"):
            return
        console = self.session.console
        console.line(f"Compacting with revision {revision}")
        request = CompactionRequest(revision=revision, physical=True)
        body = self.session.channel.unary(methods.COMPACT, request.encode(), CLEANUP_S)
        decode(CompactionResponse, body)
        console.line(f"Compacted with revision {revision}")

    def defragment(self) -> None:
        """Defragment each endpoint if `--auto-defrag` is set."""
        if not self.session.flags.boolean("auto-defrag"):
            return
        for endpoint in self.session.endpoint_texts:
            self.session.console.line(f"Defragmenting {quote(endpoint)}")
            channel = self.session.open_channel([endpoint])
            try:
                channel.unary(methods.DEFRAGMENT, DefragmentRequest().encode(), CLEANUP_S)
            finally:
                channel.close()
            self.session.console.line(f"Defragmented {quote(endpoint)}")

    def show_errors(self, outcome: Outcome) -> bool:
        """Print the request errors, and return True if there were any."""
        if outcome.errors:
            self.session.console.line("FAIL: too many errors")
        for text, count in outcome.errors.items():
            self.session.console.line(f"FAIL: ERROR({text}) -> {count}")
        return bool(outcome.errors)


class RandomPut:
    """Generates encoded put requests of equal size, with random keys under a prefix."""

    def __init__(self, prefix: bytes, key_bytes: int, value_bytes: int) -> None:
        marker = b"\xff" * RANDOM_BYTES
        key = prefix + marker + bytes(key_bytes - RANDOM_BYTES)
        whole = PutRequest(key=key, value=bytes(value_bytes)).encode()
        self.head, _, self.tail = whole.rpartition(marker)

    def __call__(self) -> bytes:
        return b"".join((self.head, os.urandom(RANDOM_BYTES), self.tail))


# -- perf ------------------------------------------------------------------------------------------


def run_perf(session: Session) -> None:
    check = Check(session)
    rate, clients = PERF_LOADS[check.model()]
    session.prepare()
    check.require_empty_prefix("'etcdctl del --prefix %'")
    outcome = check.drive(
        Load(clients=clients, rate=rate, seconds=PERF_S),
        PERF_KEY_BYTES,
        PERF_VALUE_BYTES,
        in_seconds=True,
    )
    try:
        revision = check.clean_up()
    except ClientError as error:
        session.console.line(f"FAIL: Cleanup failed during key deletion: ERROR({error})")
    else:
        check.compact(revision)
    check.defragment()
    failed = check.show_errors(outcome)
    lines, good = verdict(outcome, rate)
    for line in lines:
        session.console.line(line)
    if failed or not good:
        session.console.line("FAIL")
        raise Ended(ERROR)
    session.console.line("PASS")


def verdict(outcome: Outcome, rate: int) -> tuple[list[str], bool]:
    """Return the result lines for throughput and latency, and whether all checks passed."""
    shown = int(outcome.rate) + 1
    judged = (
        (
            outcome.rate / rate > RATE_SHARE_MIN,
            f"PASS: Throughput is {shown} writes/s",
            f"FAIL: Throughput too low: {shown} writes/s",
        ),
        (
            outcome.slowest_s <= SLOWEST_S_MAX,
            f"PASS: Slowest request took {outcome.slowest_s:f}s",
            f"Slowest request took too long: {outcome.slowest_s:f}s",
        ),
        (
            outcome.stddev_s <= STDDEV_S_MAX,
            f"PASS: Stddev is {outcome.stddev_s:f}s",
            f"Stddev too high: {outcome.stddev_s:f}s",
        ),
    )
    lines = [passed if good else failed for good, passed, failed in judged]
    return lines, all(good for good, _, _ in judged)


# -- datascale -------------------------------------------------------------------------------------


def run_datascale(session: Session) -> None:
    check = Check(session)
    pairs, clients = SCALE_LOADS[check.model()]
    session.prepare()
    check.require_empty_prefix("etcdctl del --prefix %")
    console = session.console
    before = _memory_or_fail(session, "before")
    size = SCALE_KEY_BYTES + SCALE_VALUE_BYTES
    console.line(
        f"Start data scale check for work load [{pairs} key-value pairs, "
        f"{size} bytes per key-value, {clients} concurrent clients]."
    )
    outcome = check.drive(
        Load(clients=clients, calls=pairs), SCALE_KEY_BYTES, SCALE_VALUE_BYTES, in_seconds=False
    )
    after = _memory_or_fail(session, "after")
    check.compact(check.clean_up())
    check.defragment()
    if check.show_errors(outcome):
        raise Ended(ERROR)
    used = (after - before) / MEBIBYTE
    console.line(f"PASS: Approximate system memory used : {used:.2f} MB.")


def _memory_or_fail(session: Session, when: str) -> float:
    endpoint, name = session.parsed(session.endpoint_texts[0]), "process_resident_memory_bytes"
    tls = session.tls_for([endpoint], "http/1.1")
    page = asyncio.run(fetch(endpoint, tls, "/metrics", timeout_s=10.0))
    if (memory := Metrics(page.text).value(name)) is None:
        session.console.line(
            f"fetch error: {page.error}" if page.error else f"could not find: {name}"
        )
        session.console.line(f"FAIL: Could not read {name} {when} the put operations.")
        raise Ended(ERROR)
    return memory


PERF = Command(
    "perf",
    run_perf,
    f"""
Writes keys for {PERF_S} seconds at the rate that --load selects, then deletes them.

load   writes per second   clients
s                    150        50
m                  1,000       200
l                  8,000       500
xl                15,000     1,000

The check passes if throughput exceeds 90% of the target rate, no write fails or takes longer
than 0.5 s, and the standard deviation of the latency is at most 0.1 s. Otherwise the exit code
is 1.""",
    (
        ("% check perf", "run the small workload"),
        (
            "% check perf --load l --auto-compact --auto-defrag",
            "run the large workload, then reclaim the space",
        ),
    ),
    _flags("/etcdctl-check-perf/"),
)
DATASCALE = Command(
    "datascale",
    run_datascale,
    """
Writes the number of keys that --load selects as fast as possible, then deletes them. Reports
how much the resident memory of the first endpoint grew, according to its /metrics.

load        keys   clients
s         10,000        50
m        100,000       200
l      1,000,000       500
xl     3,000,000     1,000""",
    (("% check datascale --load m", "write 100,000 key-value pairs of 1 KiB each"),),
    _flags("/etcdctl-check-datascale/"),
)
