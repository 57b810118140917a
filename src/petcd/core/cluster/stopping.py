"""Decides whether a member of a Kubernetes StatefulSet may stop after SIGTERM.

Kubernetes deletes pods without regard to the quorum. The members of deleted pods therefore take
turns, in the order of their deletion: each counts only on the pods that are not ahead of it. Two
members thus never both stop because each saw the other running.

This module does no I/O. `server.hosting.statefulset` observes the pods.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

from petcd.core.cluster.quorum_check import quorum

# A smaller cluster loses its quorum whenever a member stops.
_TOLERANT_SIZE = 3


class Pod(NamedTuple):
    """One pod. `is_ready` means that its member is a voter and serves linearizable reads."""

    ordinal: int
    is_ready: bool
    deleted_at_s: float = math.inf

    @property
    def turn(self) -> tuple[float, int]:
        """The pod's position in the order of stopping."""
        return self.deleted_at_s, -self.ordinal


def stop_obstacle(own: Pod, pods: Sequence[Pod], *, replicas: int, voters: int, least: int) -> str:
    """Return why the member of `own` must keep running, or "". `least` is --min-cluster-size."""
    if own.deleted_at_s == math.inf:
        return ""  # the kubelet restarts the container, or shuts the node down
    if replicas == 0 or (replicas == voters < _TOLERANT_SIZE):
        return ""
    if replicas <= own.ordinal < least:
        return (
            f"the cluster cannot shrink below --min-cluster-size; scale the StatefulSet to {least}"
        )
    staying = sum(pod.is_ready and pod.turn > own.turn for pod in pods)
    if staying < quorum(voters):
        return f"only {staying} of {voters} voting members would remain ready"
    return ""
