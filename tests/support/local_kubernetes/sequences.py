"""Random operations on a release. Each begins while the previous operations are still under way."""

import contextlib
import random
import time

from tests.support.local_kubernetes.node import Rejected
from tests.support.local_kubernetes.pods import Pod
from tests.support.local_kubernetes.release import Release

STEPS = 4
PAUSES_S = (0, 0, 1, 3, 8)
LESS_CPU = "extraEnv[0].name=ETCD_HEARTBEAT_INTERVAL,extraEnv[0].value=200"


class Sequence:
    """The operations of one seed. `history` lists them, with the rejections."""

    def __init__(self, release: Release, seed: int) -> None:
        self.history: list[str] = []
        self._release, self._random = release, random.Random(seed)
        self._size, self._unsettled = 3, 0
        self._frozen: Pod | None = None

    def run(self) -> None:
        """Run the operations. Afterwards, the caller deletes the namespace."""
        self._release.upgrade(LESS_CPU)
        self._release.settle(self._size)
        common = (self._scale, self._upgrade, self._evict, self._delete_pod)
        operations = (*common, *common, self._freeze, self._cut_off_api, self._uninstall)
        for operation in self._random.choices(operations, k=STEPS):
            self.history.append(operation.__name__[1:])
            operation()
            self._unsettled += 1
            time.sleep(self._random.choice(PAUSES_S))
        if self._random.random() < 0.25:
            self.history.append("delete_namespace")  # during the operations and the faults
        else:
            self._settle()

    def _settle(self) -> None:
        """End the faults, and check the cluster. A deleted pod stays frozen."""
        if self._frozen and not self._frozen.is_deleted:
            with contextlib.suppress(ValueError):  # The liveness probe has ended the container.
                self._frozen.signal("CONT")
        self._release.allow_api(True)
        self._release.settle(self._size)
        self._frozen, self._unsettled = None, 0

    def _helm(self, value: str) -> bool:
        try:
            self._release.upgrade(value)
        except Rejected as error:
            assert "cannot scale down" in str(error) or "cannot restart" in str(error), error
            self.history[-1] += "(rejected)"
            return False
        return True

    def _pod(self) -> Pod:
        return self._release.pod(int(self._random.random() * self._size))

    def _scale(self) -> None:
        size = self._random.choice([each for each in (3, 4, 5) if each != self._size])
        self.history[-1] += f"={size}"
        if self._helm(f"replicaCount={size}"):
            self._size = size

    def _upgrade(self) -> None:
        self._helm(f"podAnnotations.rollout=step-{len(self.history)}")

    def _evict(self) -> None:
        if not self._release.evict(self._pod()):
            self.history[-1] += "(rejected)"

    def _delete_pod(self) -> None:
        if self._unsettled > 1:  # Deleting the last running pod stops the cluster, by design.
            self._settle()
        try:
            self._release.delete(self._pod())
        except Rejected as error:
            assert "NotFound" in str(error), error

    def _freeze(self) -> None:
        self._settle()  # While another member is down, the fault itself would cost the quorum.
        self._frozen = self._pod()
        self._frozen.signal("STOP")

    def _cut_off_api(self) -> None:
        self._release.allow_api(False)

    def _uninstall(self) -> None:
        self._release.stop_all(lambda: self._release.helm("uninstall", "petcd"))
        self._release.upgrade(LESS_CPU, f"replicaCount={self._size}")
