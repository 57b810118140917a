"""Sends the same requests to petcd and etcd, and compares their responses."""

import contextlib
from collections import deque

import pytest

from tests.support.comparison.peers import start
from tests.support.comparison.random_histories import History, Step, comparable

HISTORY_SHOWN = 12


class Pair:
    """petcd and etcd with the same history; a difference spoils both for the next history."""

    def __init__(self, *flags: str, is_aged: bool = False) -> None:
        with contextlib.ExitStack() as stack:
            self.petcd, self.etcd = (
                stack.enter_context(contextlib.closing(start(kind, *flags, is_aged=is_aged)))
                for kind in ("petcd", "etcd")
            )
            self.close = stack.pop_all().close

    def both(self, step: Step) -> tuple[object, object]:
        petcd, etcd = (
            peer.call(step.path, step.request, step.response) for peer in (self.petcd, self.etcd)
        )
        self.last = etcd.message
        return comparable(step, *petcd), comparable(step, *etcd)


def follow(pair: Pair, history: History, operations: int, how_to_repeat: str) -> None:
    """Sends a history to both servers, and compares each pair of responses."""
    recent: deque[tuple[int, Step]] = deque(maxlen=HISTORY_SHOWN)
    for number in range(operations):
        step = history.step()
        recent.append((number, step))
        petcd, etcd = pair.both(step)
        if petcd != etcd:
            told = "\n".join(f"{at}: {each}" for at, each in recent)
            pytest.fail(
                f"after {number} equal answers, {how_to_repeat}\n{told}\n"
                f"petcd: {petcd}\netcd:  {etcd}",
                pytrace=False,
            )
        history.learn(step, pair.last)
