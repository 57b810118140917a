"""One installation of the chart, with a writer and an anonymous client for each pod.

These invariants are checked throughout:

* All responses come from one cluster, and no anonymous request is served.
* No pod or container outlives its deletion by `STOP_MAX_S`.
* When a deleted pod's member stops, the other running members are a quorum.

`Release.settle` also checks that every member has every acknowledged write.
"""

import base64
import contextlib
import itertools
import json
import secrets
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from petcd.client import errors
from testkit.polling import wait_until
from tests.support.local_kubernetes.node import FAILURES, Node, Rejected
from tests.support.local_kubernetes.pods import Pod
from tests.support.tools.deployment_files import DEPLOY

CHART = DEPLOY / "helm" / "petcd"
STOP_MAX_S = 120.0
POLL_S = 0.5
WRITE_PAUSE_S = 1.0
# Many releases share the node. Without a pause between pods, rollouts are stricter.
TEST_VALUES = "minReadySeconds=0,resources.requests.cpu=1m,resources.requests.memory=1Mi"


class Release:
    """The release `petcd` in a new namespace that enforces the restricted Pod Security Standard.

    Attributes:
        acknowledged: For each written key, the time of the acknowledgment.
        root_secret: The Secret with the root password, or "" for a cluster without authentication.
        certificate: The name of the self-signed certificate of both clients and servers, or "".
        stops_s: For each pod that is gone, the time from its deletion to its end.
        quorum_losses: The pods that have stopped without leaving a quorum.
    """

    def __init__(self, node: Node, directory: Path) -> None:
        self.node, self.directory, self.namespace = node, directory, f"shop-{secrets.token_hex(4)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        metadata = {"name": self.namespace, "labels": labels}
        node.request("POST", "/api/v1/namespaces", {"metadata": metadata})
        self.root_secret, self.certificate = "petcd-root", ""
        self.acknowledged: dict[str, float] = {}
        self.cluster_ids: set[str] = set()
        self.anonymous_rejected = 0
        self.stops_s: list[float] = []
        self.quorum_losses: list[str] = []
        self.all_pods: dict[str, Pod] = {}
        self._keeps_quorum = self._has_api = True
        self._voters: set[str] = set()
        self._tokens: dict[str, str] = {}
        self._keys = itertools.count()
        self._failures: list[BaseException] = []
        self._threads: list[threading.Thread] = []
        self._closed = threading.Event()
        self._spawn(self._watch, "pods", self._pod_changed)
        self._spawn(self._watch, "persistentvolumeclaims", self._provision)

    def close(self) -> None:
        """Delete the namespace, wait for its end, and raise the first violated invariant."""

        def is_deleted() -> bool:
            listed = self.node.request("GET", "/api/v1/namespaces")["items"]
            return all(each["metadata"]["name"] != self.namespace for each in listed)

        try:
            self._keeps_quorum = False
            with contextlib.suppress(Rejected):  # The test may have deleted it.
                self.api("DELETE", "")
            self.wait(lambda: not self.pods() and is_deleted(), "the namespace still exists")
        finally:
            self._closed.set()
            for thread in self._threads:
                thread.join()
            for pod in self.all_pods.values():
                (self.directory / f"{pod.name}-{pod.uid}.log").write_text(pod.log())
        assert not self._failures and not self.quorum_losses, (self._failures, self.quorum_losses)

    # -- operations --------------------------------------------------------------------------------

    def kubectl(self, *arguments: object, text: str = "") -> str:
        return self.node.run("kubectl", "-n", self.namespace, *arguments, text=text)

    def helm(self, *arguments: object) -> str:
        return self.node.run("helm", "-n", self.namespace, *arguments)

    def api(self, method: str, path: str, body: object = None, group: str = "api/v1") -> Any:
        return self.node.request(method, f"/{group}/namespaces/{self.namespace}/{path}", body)

    def upgrade(self, *values: str) -> str:
        """Install or upgrade the release. A value that begins with "--" is a flag of Helm."""
        flags = [x if x.startswith("--") else f"--set={x}" for x in (TEST_VALUES, *values)]
        return self.helm("upgrade", "--install", "petcd", CHART, "--reuse-values", *flags)

    def delete(self, pod: Pod, **options: object) -> None:
        self.api("DELETE", f"pods/{pod.name}", options)
        self.wait(lambda: pod.is_deleted, "the pod is not deleted")

    def evict(self, pod: Pod) -> bool:
        """Return whether the disruption budget has allowed the eviction."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
        try:
            self.api("POST", f"pods/{pod.name}/eviction", eviction)
        except Rejected as error:
            assert "disruption budget" in str(error) or "NotFound" in str(error)
            return False
        return self.wait(lambda: pod.is_deleted, "the pod is not deleted")

    def stop_all(self, command: Callable[[], object]) -> None:
        """Run a command that deletes all pods, and wait for their end."""
        self._keeps_quorum, old = False, self.pods()
        command()
        self.wait(
            lambda: not any(pod in old or pod.is_deleted for pod in self.pods()),
            "the pods have not stopped",
        )
        self._keeps_quorum = True

    def allow_api(self, is_allowed: bool) -> None:
        """Pass or drop the traffic from present and future pods to the API server."""
        self._has_api = is_allowed
        if addresses := ",".join(pod.ip for pod in self.pods() if pod.ip):
            verbs = ("add", "delete") if is_allowed else ("add",)
            self.node.run(
                "nft", *(f"{x} element faults without_api {{{addresses}}};" for x in verbs)
            )

    # -- observations ------------------------------------------------------------------------------

    def pods(self) -> list[Pod]:
        """Return the members' pods that still exist, oldest first."""
        return [pod for pod in list(self.all_pods.values()) if pod.is_member and not pod.is_gone]

    def pod(self, ordinal: int) -> Pod:
        name = f"petcd-{ordinal}"
        return self.wait(lambda: [pod for pod in self.pods() if pod.name == name], f"no {name}")[-1]

    def secret(self, name: str) -> dict[str, str]:
        data = self.api("GET", f"secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def template_size(self) -> str:
        return self.kubectl("get", "statefulset/petcd", "-o=jsonpath={.spec..requests.storage}")

    def claim_sizes(self) -> list[str]:
        return self.kubectl("get", "pvc", "-o=jsonpath={..requests.storage}").split()

    def volume(self, claim: str) -> Path:
        path = f"persistentvolumeclaims/{claim}"
        name = self.wait(lambda: self.api("GET", path)["spec"].get("volumeName"), "no volume")
        return self.node.directory / "volumes" / name

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        """Wait for `condition`, which may fail in the meantime, and return its value."""

        def check() -> Any:
            if self._failures:
                raise self._failures[0]
            with contextlib.suppress(*FAILURES):
                return condition()

        def describe() -> str:
            logs = (f"{pod.name}:\n{pod.log()[-1500:]}" for pod in self.pods())
            return "\n".join([what, self.kubectl("events")[-2000:], *logs])

        return wait_until(check, describe, timeout_s=400, interval_s=POLL_S)

    def settle(self, size: int) -> dict[str, str]:
        """Wait for `size` updated voters, check their data, and return the member IDs by name."""

        def is_ready() -> bool:
            return [pod.is_ready and not pod.is_deleted for pod in self.pods()] == [True] * size

        def is_rolled_out() -> bool:
            found = self.api("GET", "statefulsets/petcd", group="apis/apps/v1")
            status = found["status"]
            return (
                status.get("observedGeneration") == found["metadata"]["generation"]
                and status.get("updatedReplicas") == status.get("readyReplicas") == size
            )

        def members() -> dict[str, str] | None:
            listed = self.call(self.pod(0), "cluster/member/list", linearizable=True)["members"]
            return {m["name"]: m["ID"] for m in listed} if len(listed) == size else None

        self.wait(lambda: is_ready() and is_rolled_out(), "the rollout has not finished")
        found = self.wait(members, f"the cluster does not have {size} members")
        self._voters = set(found)
        self.wait_for_writes()
        expected = set(self.acknowledged)
        for pod in self.pods():
            assert not expected - self.keys(pod), f"{pod.name} lacks acknowledged writes"
        self.wait(is_ready, "a pod is no longer ready")
        return found

    def wait_for_writes(self) -> None:
        """Wait for more acknowledgments than can be in flight."""
        goal = len(self.acknowledged) + len(self.pods()) + 2
        self.wait(lambda: len(self.acknowledged) >= goal, "the cluster has lost its quorum")

    def keys(self, pod: Pod) -> set[str]:
        """Return all keys, in base64."""
        found = self.wait(lambda: self.call(pod, "kv/range", key="AA==", range_end="AA=="), "read")
        return {each["key"] for each in found.get("kvs", ())}

    def call(self, pod: Pod, path: str, **request: object) -> Any:
        """Send one request as root to a pod's JSON gateway."""
        with self.session(pod.ip) as send:
            return send(path, **request)

    @contextlib.contextmanager
    def session(self, ip: str, port: int = 2379) -> Iterator[Callable[..., Any]]:
        """Try an anonymous read, log in, and yield a function that sends requests as root."""
        with self._connect(ip, port) as send:
            if self.root_secret:
                try:
                    send("kv/range", is_anonymous=True, key="AA==")
                    raise AssertionError(f"{ip} has served an anonymous request")
                except Rejected as error:
                    denials = (errors.USER_EMPTY, errors.PERMISSION_DENIED)
                    self.anonymous_rejected += any(each in str(error) for each in denials)
                root = {"name": "root", "password": self.secret(self.root_secret)["password"]}
                self._tokens[ip] = send("auth/authenticate", is_anonymous=True, **root)["token"]
            yield send

    @contextlib.contextmanager
    def _connect(self, ip: str, port: int) -> Iterator[Callable[..., Any]]:
        def send(path: str, *, is_anonymous: bool = False, **request: object) -> Any:
            token = None if is_anonymous else self._tokens.get(ip)
            headers = {"Authorization": token} if token else {}
            connection.request("POST", f"/v3/{path}", json.dumps(request), headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    raise Rejected(response.read())
                body = json.load(response)
            self.cluster_ids.add(body["header"]["cluster_id"])
            assert len(self.cluster_ids) == 1, f"{ip} is in a second cluster"
            return body

        if not ip:
            raise Rejected("the pod has no address")
        with self.node.connect(ip, port, self._tls(), timeout_s=10) as connection:
            yield send

    def _tls(self) -> ssl.SSLContext | None:
        if not self.certificate:
            return None
        cert, key = (self.directory / f"{self.certificate}.{x}" for x in ("crt", "key"))
        context = ssl.create_default_context(cafile=cert)
        context.load_cert_chain(cert, key)
        context.check_hostname = False
        return context

    # -- background threads ------------------------------------------------------------------------

    def _spawn(self, work: Callable[..., None], *arguments: object) -> None:
        def run() -> None:
            try:
                work(*arguments)
            except BaseException as error:
                self._failures.append(error)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _watch(self, resource: str, changed: Callable[[str, Any], None]) -> None:
        path, version = f"/api/v1/namespaces/{self.namespace}/{resource}", "0"
        while not self._closed.is_set():
            query = f"watch=1&allowWatchBookmarks=1&timeoutSeconds=5&resourceVersion={version}"
            with self.node.exchange("GET", f"{path}?{query}") as response:
                for event in map(json.loads, response):
                    assert event["type"] != "ERROR", event
                    version = event["object"]["metadata"]["resourceVersion"]
                    if event["type"] != "BOOKMARK":
                        changed(event["type"], event["object"])

    def _provision(self, event: str, claim: Any) -> None:
        """Create a local volume for each new claim, as a storage driver would."""
        if event != "ADDED":
            return
        path = self.node.directory / "volumes" / claim["metadata"]["uid"]
        path.mkdir()
        any_node = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
        spec = {
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
        }
        volume = {"metadata": {"name": path.name}, "spec": spec}
        self.node.request("POST", "/api/v1/persistentvolumes", volume)

    def _pod_changed(self, event: str, found: Any) -> None:
        pod = self.all_pods.setdefault(found["metadata"]["uid"], Pod(self.node, found))
        old_ip = pod.ip
        pod.update(found, is_listed=event != "DELETED")
        if pod.ip != old_ip and not self._has_api:
            self.allow_api(False)
        if event == "ADDED" and pod.is_member:
            self._spawn(self._write, pod)
            self._spawn(self._check_stop, pod)

    def _write(self, pod: Pod) -> None:
        while not self._closed.wait(POLL_S) and not pod.is_gone:
            with contextlib.suppress(*FAILURES), self.session(pod.ip) as send:
                while not self._closed.wait(WRITE_PAUSE_S):
                    key = base64.b64encode(b"%d" % next(self._keys)).decode()
                    send("kv/put", key=key)
                    self.acknowledged[key] = time.monotonic()
                    pod.has_served = True

    def _check_stop(self, pod: Pod) -> None:
        def wait_while(exists: Callable[[], object]) -> None:
            while exists() and not self._closed.wait(POLL_S):
                assert time.monotonic() - pod.deleted_s < STOP_MAX_S, f"{pod.name} does not stop"

        wait_while(lambda: not pod.is_deleted or pod.pid())
        pod.log()  # before the kubelet deletes it
        if self._keeps_quorum and pod.has_served:
            running = [each for each in self.pods() if each.pid() and not each.is_broken]
            serving = {each.name for each in running if "ready to serve" in each.log()}
            self._spawn(self._check_quorum, pod, serving)
        wait_while(lambda: pod.is_listed or pod.pid())
        self.stops_s.append(time.monotonic() - pod.deleted_s)
        pod.is_gone = True

    def _check_quorum(self, stopped: Pod, serving: set[str]) -> None:
        """Count members instead of timing requests, so that a slow machine causes no failure."""
        for pod in self.pods():
            if pod.name in serving and pod.has_served:
                with contextlib.suppress(*FAILURES), self._connect(pod.ip, 2379) as send:
                    listed = send("cluster/member/list")["members"]  # needs no quorum
                    self._voters = {x.get("name") for x in listed if not x.get("isLearner")}
                    break
        if len(self._voters & serving) <= len(self._voters) // 2:
            self.quorum_losses.append(f"{stopped.name} left {serving} of {self._voters}")
