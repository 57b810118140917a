"""Runs the writers of the Go program in `go_requests`, and checks their keys against the store."""

import asyncio
import contextlib
import json
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from bench.h2load import LoadFailed
from petcd.wire.kv import KeyValue

SOURCE = Path(__file__).parent / "go_requests"


@dataclass
class Writes:
    """The keys of the acknowledged puts, and the failed requests by kind and error message."""

    acknowledged: set[bytes] = field(default_factory=set)
    errors: Counter[str] = field(default_factory=Counter)
    requests: int = 0
    sessions: int = 0
    lost_sessions: int = 0

    def text(self) -> str:
        text = f"{self.lost_sessions} of {self.sessions} sessions lost, "
        text += f"{self.errors.total()} of {self.requests:,} requests failed"
        reasons = ", ".join(f'{count} "{error}"' for error, count in self.errors.most_common())
        return f"{text} ({reasons})" if reasons else text


class Writers(NamedTuple):
    """`size` writers that each use all `endpoints`, and that record their puts in `writes`."""

    size: int
    endpoints: Sequence[str]
    writes: Writes


class Violations(NamedTuple):
    """The acknowledged keys that are missing, and the keys that were written more than once."""

    lost: set[bytes]
    applied_twice: set[bytes]


def violations(acknowledged: set[bytes], stores: Iterable[Sequence[KeyValue]]) -> Violations:
    """Check the keys of each member. A failed put may have been applied, but only once."""
    found = Violations(set(), set())
    for stored in stores:
        found.lost.update(acknowledged - {each.key for each in stored})
        found.applied_twice.update(each.key for each in stored if each.version > 1)
    return found


class GoProcess:
    """A running `go_requests`. Create it with `start`."""

    def __init__(self, process: asyncio.subprocess.Process, writers: list[Writers]) -> None:
        self._process = process
        self._writers = writers

    @classmethod
    async def start(cls, program: Path, prefix: str, groups: Sequence[Writers]) -> GoProcess:
        """Return once all writers have connected and started to write. Raises LoadFailed."""
        writers = [group for group in groups for _ in range(group.size)]
        endpoints = [",".join(writer.endpoints) for writer in writers]
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            program, prefix, *endpoints, stdin=pipe, stdout=pipe, stderr=pipe
        )
        assert process.stdout is not None
        started = cls(process, writers)
        if not await process.stdout.readline():
            await started.finish()
        return started

    async def finish(self) -> None:
        """Stop writing, wait for the puts in flight, and record all puts. Raises LoadFailed."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        output, errors = await self._process.communicate()
        if self._process.returncode:
            raise LoadFailed(f"the Go client failed: {errors.decode().strip()[-300:]}")
        for writer, outcomes in zip(self._writers, json.loads(output), strict=True):
            writer.writes.acknowledged.update(key.encode() for key in outcomes["acknowledged"])
            writer.writes.errors.update(outcomes["errors"])
            writer.writes.requests += outcomes["requests"]
            writer.writes.sessions += 1
            writer.writes.lost_sessions += outcomes["lost_session"]

    async def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await self._process.wait()
