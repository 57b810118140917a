"""One installation of the chart, with a writer and an anonymous client for each pod.

Both clients start before the pod's process. These invariants are checked throughout:

* All responses come from one cluster.
* No anonymous request is served.
* After a deleted pod's member has stopped, the others acknowledge a write before it is replaced.
"""

import base64
import contextlib
import http.client
import itertools
import json
import ssl
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from deployment_files import DEPLOY

import petcd
from local_kubernetes.control_plane import ControlPlane, Rejected
from local_kubernetes.kubelet import Kubelet, Pod
from petcd.client import errors
from testkit.polling import wait_until

CHART = DEPLOY / "helm" / "petcd"
_FAILURES = (OSError, http.client.HTTPException, Rejected)


class Release:
    """The release `petcd` in a new namespace that enforces the restricted Pod Security Standard.

    Attributes:
        acknowledged: For each written key, the time of the acknowledgment.
        root_secret: The Secret with the root password, or "" for a cluster without authentication.
        certificate: The name of the self-signed certificate of both clients and servers, or "".
    """

    def __init__(self, plane: ControlPlane, namespace: str, directory: Path) -> None:
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        metadata = {"name": namespace, "labels": labels}
        plane.request("POST", "/api/v1/namespaces", {"metadata": metadata})
        self.plane, self.namespace = plane, namespace
        self.kubelet = Kubelet(plane, namespace, directory)
        self.kubelet.on_start, self.kubelet.on_stop = self._start_clients, self._check_quorum
        self.root_secret, self.certificate = "petcd-root", ""
        self.acknowledged: dict[str, float] = {}
        self.cluster_ids: set[str] = set()
        self.anonymous_rejected = 0
        self._keeps_quorum = True
        self._keys = itertools.count()

    def kubectl(self, *arguments: object, text: str = "") -> str:
        return self.plane.run("kubectl", "-n", self.namespace, *arguments, text=text)

    def helm(self, *arguments: object) -> str:
        return self.plane.run("helm", "-n", self.namespace, *arguments)

    def upgrade(self, *values: str) -> None:
        """Install or upgrade the release. Without a pause between pods, rollouts are stricter."""
        flags = [f"--set={value}" for value in ("minReadySeconds=0", *values)]
        self.helm("upgrade", "--install", "petcd", CHART, "--reuse-values", *flags)

    def pod(self, ordinal: int) -> Pod:
        return self.kubelet.pods[f"petcd-{ordinal}"]

    def pods(self) -> list[Pod]:
        """Return the members' pods that still exist."""
        return [pod for pod in self.kubelet.pods.values() if pod.is_member and not pod.is_gone]

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        """Wait for `condition`, which may fail in the meantime, and return its value."""

        def check() -> Any:
            if self.kubelet.failures:
                raise self.kubelet.failures[0]
            with contextlib.suppress(*_FAILURES):
                return self.kubelet.closed.is_set() or condition()

        def describe() -> str:
            pods = self.kubelet.pods.values()
            return "\n".join([what, *(f"{pod.name}:\n{pod.log()[-1500:]}" for pod in pods)])

        return wait_until(check, describe, timeout_s=300, interval_s=0.4)

    def settle(self, size: int) -> dict[str, str]:
        """Wait for `size` updated voters, check their data, and return the member IDs by name."""

        def is_rolled_out() -> bool:
            if [pod.is_ready and not pod.is_deleted for pod in self.pods()] != [True] * size:
                return False
            path = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/petcd"
            found = self.plane.request("GET", path)
            status = found["status"]
            return (
                status.get("observedGeneration") == found["metadata"]["generation"]
                and status.get("updatedReplicas") == status.get("readyReplicas") == size
            )

        def members() -> dict[str, str] | None:
            listed = self.call(self.pod(0), "cluster/member/list", linearizable=True)["members"]
            return {m["name"]: m["ID"] for m in listed} if len(listed) == size else None

        self.wait(is_rolled_out, "the rollout has not finished")
        found = self.wait(members, f"the cluster does not have {size} members")
        self.wait_for_writes()
        expected = set(self.acknowledged)
        for pod in self.pods():
            assert not expected - self.keys(pod), f"{pod.name} lacks acknowledged writes"
        return found

    def wait_for_writes(self) -> None:
        """Wait for more acknowledgments than can be in flight."""
        goal = len(self.acknowledged) + len(self.pods()) + 2
        self.wait(lambda: len(self.acknowledged) >= goal, "the cluster has lost its quorum")

    def keys(self, pod: Pod) -> set[str]:
        """Return all keys, in base64."""
        found = self.wait(lambda: self.call(pod, "kv/range", key="AA==", range_end="AA=="), "read")
        return {each["key"] for each in found.get("kvs", ())}

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Allow the block to stop a majority."""
        self._keeps_quorum = False
        yield
        self._keeps_quorum = True

    def call(self, pod: Pod, path: str, **request: object) -> Any:
        """Send one request as root to a pod's JSON gateway."""
        with self._session(pod) as send:
            return send(path, **request)

    @contextlib.contextmanager
    def _session(self, pod: Pod) -> Iterator[Callable[..., Any]]:
        connection, headers = http.client.HTTPConnection(pod.ip, 2379, timeout=10), {}
        if tls := self._tls():
            context = ssl.create_default_context(cafile=tls.ca)
            context.load_cert_chain(tls.cert, tls.key)
            context.check_hostname = False
            connection = http.client.HTTPSConnection(pod.ip, 2379, timeout=10, context=context)

        def send(path: str, **request: object) -> Any:
            connection.request("POST", f"/v3/{path}", json.dumps(request), headers)
            response = connection.getresponse()
            if response.status != 200:
                raise Rejected(response.read())
            body = json.load(response)
            self.cluster_ids.add(body["header"]["cluster_id"])
            assert len(self.cluster_ids) == 1, f"{pod.name} is in a second cluster"
            return body

        with contextlib.closing(connection):
            connection.connect()
            if self.root_secret:
                password = self.kubelet.secret(self.root_secret)["password"]
                login = send("auth/authenticate", name="root", password=password)
                headers["Authorization"] = login["token"]
            yield send

    def _tls(self) -> petcd.Tls | None:
        if not self.certificate:
            return None
        cert, key = (f"{self.plane.directory}/{self.certificate}.{x}" for x in ("crt", "key"))
        return petcd.Tls(ca=cert, cert=cert, key=key, server_name="petcd")

    def _start_clients(self, pod: Pod) -> None:
        if pod.is_member:
            self.kubelet.spawn(lambda: self._write(pod))
            if self.root_secret:
                self.kubelet.spawn(lambda: self._read_anonymously(pod))

    def _continues(self, pod: Pod) -> bool:
        return not self.kubelet.closed.wait(0.4) and not pod.is_gone

    def _write(self, pod: Pod) -> None:
        while self._continues(pod):
            with contextlib.suppress(*_FAILURES), self._session(pod) as send:
                while self._continues(pod):
                    key = base64.b64encode(b"%d" % next(self._keys)).decode()
                    send("kv/put", key=key)
                    self.acknowledged[key] = time.monotonic()

    def _read_anonymously(self, pod: Pod) -> None:
        with petcd.Client(f"{pod.ip}:2379", tls=self._tls(), timeout=2) as client:
            while self._continues(pod):
                try:
                    client.get("key")
                except errors.ClientError as error:
                    is_denied = error.message in (errors.USER_EMPTY, errors.PERMISSION_DENIED)
                    self.anonymous_rejected += is_denied
                    self.kubelet.closed.wait(2 if is_denied else 0)
                else:
                    raise AssertionError(f"{pod.name} has served an anonymous request")

    def _check_quorum(self, pod: Pod) -> None:
        if pod.is_member and self._keeps_quorum:
            self.wait_for_writes()
