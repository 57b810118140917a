"""Installs the Helm chart on a real Kubernetes node, and injects faults under write load.

`local_kubernetes.release` lists the invariants. CI runs the first test, and `./dev kubernetes`
runs all tests.
"""

import compileall
import contextlib
import os
import subprocess
import time
from pathlib import Path

import pytest

import petcd
from devtools.generators.manifests import MANIFESTS, RELEASED_SIZE
from petcd.version import PETCD_VERSION
from testkit.polling import wait_until
from testkit.ports import free_ports
from testkit.releases import LAST_RELEASE
from tests.support.harness.external_tools import etcd_release, missing_tool
from tests.support.harness.released import extract_release
from tests.support.local_kubernetes.images import petcd_image
from tests.support.local_kubernetes.node import (
    NODE_IP,
    NODE_VARIABLE,
    Node,
    Rejected,
    machine_obstacle,
    missing_tools,
    running_node,
)
from tests.support.local_kubernetes.release import CHART, TEST_VALUES, Release
from tests.support.local_kubernetes.sequences import Sequence
from tests.support.tools.deployment_files import DEPLOY

pytestmark = pytest.mark.timeout(1800)
on_request = pytest.mark.skipif(NODE_VARIABLE not in os.environ, reason="run `./dev kubernetes`")
IMAGE = f"petcd:{PETCD_VERSION}"
# A pod that is gone after less than its grace period has stopped by itself.
GRACE_S = 90
DELAYING = "delaying the shutdown to keep the quorum"
BACKUP_WINDOW_S = 2.0
MUTUAL_TLS = (
    *("auth.existingSecret=own", "tls.client.existingSecret=own"),
    *("tls.client.enabled=true", "tls.client.requireCertificate=true"),
)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    if shared := os.environ.get(NODE_VARIABLE):
        yield Node(Path(shared))
        return
    if why := machine_obstacle():
        pytest.skip(why)
    if why := missing_tools():
        missing_tool(why)
    with running_node(tmp_path_factory.mktemp("node"), dns_ttl_s=1) as node:
        node.load(petcd_image(node.directory, IMAGE, Path(petcd.__file__).parent))
        yield node


@pytest.fixture
def release(node, tmp_path):
    with contextlib.closing(Release(node, tmp_path)) as release:
        yield release
    print(f"{len(release.acknowledged)} writes; stops in s:", *map(round, release.stops_s))
    assert release.anonymous_rejected or not (release.root_secret and release.acknowledged)


def changed(before, after):
    return sorted(name for name in before if before[name] != after[name])


def break_pod(release, ordinal):
    pod = release.pod(ordinal)
    pod.partition()
    release.wait(lambda: not pod.is_ready, "the pod is still ready")
    return pod


def assert_keeps_running(release, pod):
    release.wait(lambda: DELAYING in pod.log() or pod.is_gone, f"{pod.name} is not deleted")
    release.wait_for_writes()
    assert pod.pid(), f"{pod.name} has stopped"


def wipe(release, ordinal):
    pod = release.pod(ordinal)
    release.kubectl("delete", f"pvc/data-{pod.name}", f"pod/{pod.name}", "--wait=false")
    release.wait(lambda: pod.is_gone, "the pod has not stopped")


def wait_for_job(release):
    def result():
        status = release.api("GET", "jobs", group="apis/batch/v1")["items"][0]["status"]
        return next((each for each in ("succeeded", "failed") if status.get(each)), None)

    return release.wait(result, "the Job has not finished")


def apply(release, manifests):
    release.kubectl("apply", "-f-", text=manifests.replace("cpu: 500m", "cpu: 1m"))


def test_a_plain_install_is_secure_survives_a_rollout_and_ends_with_its_namespace(release):
    release.upgrade(RELEASED_SIZE)
    members = release.settle(3)
    listed = release.wait(lambda: release.call(release.pod(0), "cluster/member/list"), "no list")
    assert all(each["peerURLs"][0].startswith("https://") for each in listed["members"])
    secrets = {name: release.secret(name) for name in ("petcd-root", "petcd-peer-tls")}
    old = release.pods()

    release.upgrade("podAnnotations.rollout=a", "persistence.size=")  # must keep the size
    assert release.settle(3) == members and all(pod.is_gone for pod in old)
    assert {name: release.secret(name) for name in secrets} == secrets

    release.stop_all(lambda: release.api("DELETE", ""))
    assert max(release.stops_s) < GRACE_S


@on_request
def test_a_rollout_while_pod_0_is_unready_is_rejected_or_waits(release):
    release.upgrade()
    members = release.settle(3)
    broken = break_pod(release, 0)
    release.upgrade("service.annotations.restarts=nothing")
    with pytest.raises(Rejected, match="cannot restart the members while petcd-0 is not ready"):
        release.upgrade("podAnnotations.rollout=a")
    assert not release.evict(release.pod(1))

    release.upgrade("podAnnotations.rollout=a", "updateStrategy.type=OnDelete")
    with pytest.raises(Rejected, match="cannot restart"):
        release.upgrade("updateStrategy.type=RollingUpdate")
    release.delete(last := release.pod(2))  # as a rollout without Helm's checks does
    assert_keeps_running(release, last)
    release.delete(broken)
    release.wait(lambda: release.upgrade("updateStrategy.type=RollingUpdate"), "no upgrade")
    assert release.settle(3) == members


@on_request
def test_evictions_during_a_rollout_keep_the_quorum(release):
    release.upgrade("minReadySeconds=10")
    members, old = release.settle(3), release.pods()
    first, last = release.pod(0), release.pod(2)
    release.upgrade("minReadySeconds=3", "podAnnotations.rollout=a")
    release.wait(lambda: last.is_gone, "the rollout has not begun")
    release.wait(lambda: release.evict(first), "the budget allows no eviction")
    assert release.settle(3) == members and all(pod.is_gone for pod in old)


@on_request
def test_scaling_from_3_to_5_to_3_to_5_reuses_the_volumes(release):
    release.upgrade()
    three, first = release.settle(3), release.pods()
    release.upgrade("replicaCount=5")
    five = release.settle(5)
    assert not any(pod.is_deleted for pod in first)

    release.upgrade("replicaCount=3")
    release.wait(lambda: release.evict(release.pod(1)), "the budget allows no eviction")
    assert release.settle(3) == three

    release.upgrade("replicaCount=5")
    assert changed(five, release.settle(5)) == ["petcd-3", "petcd-4"]
    assert (release.volume("data-petcd-4") / "data" / "member.old-1").exists()

    break_pod(release, 4)
    release.upgrade("replicaCount=3", "podAnnotations.rollout=a")
    assert release.settle(3) == three


@on_request
def test_kubectl_scale_keeps_the_quorum_for_the_grace_period_and_helm_continues(release):
    release.upgrade("replicaCount=6")
    release.settle(6)
    with pytest.raises(Rejected, match="scale to 4 first"):
        release.upgrade("replicaCount=3")
    broken = break_pod(release, 0)
    with pytest.raises(Rejected, match="petcd-0 is not ready"):
        release.upgrade("replicaCount=5")
    release.kubectl("scale", "statefulset/petcd", "--replicas=3")
    release.wait(lambda: len(release.pods()) == 4, "two pods have not stopped")
    (held,) = (pod for pod in release.pods() if pod.is_deleted)
    assert_keeps_running(release, held)
    broken.heal()
    members = release.settle(3)
    assert not release.quorum_losses

    release.kubectl("scale", "statefulset/petcd", "--replicas=1")
    release.wait(lambda: len(release.pods()) == 1, "the pods have not stopped")
    assert release.stops_s[-1] > GRACE_S - 5
    release.upgrade("replicaCount=3", "--force-conflicts")
    assert release.settle(3) == members
    release.wait(lambda: release.quorum_losses, "the check has missed the outage").pop()
    release.stop_all(lambda: release.upgrade("replicaCount=0"))


@on_request
def test_unsafe_changes_are_rejected(release):
    release.upgrade("admissionPolicy.enabled=true")
    members = release.settle(3)
    for value, error in {
        "replicaCount=1": "cannot scale to 1",
        "tls.peer.enabled=false": "cannot change peer TLS",
        "restore.enabled=true,backup.enabled=true": "data volumes exist",
    }.items():
        with pytest.raises(Rejected, match=error):
            release.upgrade(value)
    with pytest.raises(Rejected, match="cannot shrink below 3"):
        release.kubectl("scale", "statefulset/petcd", "--replicas=2")
    release.kubectl("scale", "statefulset/petcd", "--replicas=0", "--dry-run=server")
    quota = {"metadata": {"name": "full"}, "spec": {"hard": {"pods": "3"}}}
    created = release.api("POST", "resourcequotas", quota)
    status = {"hard": {"pods": "3"}, "used": {"pods": "3"}}  # The node has no quota controller.
    release.api("PUT", "resourcequotas/full/status", created | {"status": status})
    for size in (7, 3):  # A scale-up that creates no pods can be undone.
        release.upgrade(f"replicaCount={size}")
    release.kubectl("delete", "secret/petcd-peer-tls")
    with pytest.raises(Rejected, match="petcd-peer-tls is missing"):
        release.upgrade()
    assert release.settle(3) == members


@on_request
def test_the_cluster_survives_a_wiped_pod_0_and_restarts_of_everything(release):
    release.upgrade()
    before = release.settle(3)
    wipe(release, 0)
    members = release.settle(3)
    assert changed(before, members) == ["petcd-0"]

    release.stop_all(lambda: release.api("DELETE", "pods"))
    assert release.settle(3) == members

    for ordinal in (0, 1):  # A lost quorum must not restart the survivor.
        break_pod(release, ordinal)
    release.wait(lambda: not release.pod(2).is_ready, "the survivor is still ready")
    livez = f"/api/v1/namespaces/{release.namespace}/pods/petcd-2:2381/proxy/livez"
    assert release.kubectl("get", "--raw", livez).strip() == "ok"
    release.stop_all(lambda: release.api("DELETE", "pods"))
    assert release.settle(3) == members

    release.stop_all(lambda: release.helm("uninstall", "petcd"))
    release.upgrade()
    assert release.settle(3) == members and max(release.stops_s) < GRACE_S


@on_request
def test_a_pod_that_is_deleted_while_it_starts_stops(release):
    release.upgrade()
    members = release.settle(3)
    for options in ({}, {"gracePeriodSeconds": 0}):  # The second is `--force`.
        release.delete(old := release.pod(2))
        release.wait(lambda old=old: old.is_gone, "the pod has not stopped")
        new = release.pod(2)
        wait_until(new.pid, "the container has not started", timeout_s=300, interval_s=0.02)
        assert not new.log()
        release.delete(new, **options)
        assert release.settle(3) == members
    assert max(release.stops_s) < GRACE_S


@on_request
def test_the_api_neither_delays_nor_causes_a_stop(release):
    release.upgrade()
    members = release.settle(3)
    release.allow_api(False)
    release.delete(release.pod(1))
    release.settle(3)

    release.allow_api(True)
    release.kubectl("delete", "rolebinding/petcd")
    broken = break_pod(release, 0)
    release.delete(held := release.pod(2))
    assert_keeps_running(release, held)
    time.sleep(20)
    assert_keeps_running(release, held)
    broken.heal()
    assert release.settle(3) == members and max(release.stops_s) < GRACE_S


@on_request
def test_a_scale_down_completes_without_the_api(release):
    release.upgrade("replicaCount=4")
    release.settle(4)
    release.allow_api(False)
    release.upgrade("replicaCount=3")
    members = release.settle(3)
    release.wait(lambda: release.evict(release.pod(1)), "the budget allows no eviction")
    assert release.settle(3) == members


@on_request
def test_a_frozen_member_is_killed_when_its_grace_period_ends(release):
    release.upgrade()
    members = release.settle(3)
    release.pod(1).signal("STOP")
    release.delete(release.pod(1))
    assert release.settle(3) == members


@on_request
def test_a_frozen_member_restarts_before_a_rollout_costs_the_quorum(release):
    release.upgrade()
    members, frozen = release.settle(3), release.pod(0)
    frozen.signal("STOP")
    release.kubectl("rollout", "restart", "statefulset/petcd")
    release.wait(lambda: not frozen.is_broken, "the liveness probe has not failed")
    assert release.settle(3) == members


@on_request
def test_a_backup_is_restored_after_the_loss_of_all_data_volumes(release):
    release.kubectl("create", "secret", "generic", "key", f"--from-literal=key={'k' * 42}A=")
    release.upgrade("backup.enabled=true", "backup.keySecret=key")
    release.settle(3)
    release.upgrade("podAnnotations.rollout=a")
    release.settle(3)
    old = release.pods()
    release.api("DELETE", "persistentvolumeclaims?labelSelector=app.kubernetes.io/name=petcd")
    lost_s = time.monotonic()

    def lose_pods():
        for pod in old:
            pod.signal("STOP")
        release.api("DELETE", "pods", {"gracePeriodSeconds": 1})

    release.stop_all(lose_pods)
    release.wait(
        lambda: sum(p not in old and "waiting to join the" in p.log() for p in release.pods()) == 3,
        "the empty pods do not wait",
    )

    release.stop_all(lambda: release.upgrade("replicaCount=0"))
    release.kubectl("delete", "pvc", "-l", "app.kubernetes.io/name=petcd")
    release.upgrade("restore.enabled=true", "restore.directory=wrong")
    assert wait_for_job(release) == "failed"
    with pytest.raises(Rejected, match="restore has not succeeded"):
        release.upgrade("restore.enabled=false", "replicaCount=3")
    release.kubectl("delete", "job/petcd-restore", "pvc/data-petcd-0")
    release.upgrade("restore.directory=")
    assert wait_for_job(release) == "succeeded"

    old_id, written, release.acknowledged = release.cluster_ids.pop(), release.acknowledged, {}
    release.upgrade("restore.enabled=false", "replicaCount=3")
    release.settle(3)
    lost = set(written) - release.keys(release.pod(2))
    window_s = max((lost_s - written[key] for key in lost), default=0.0)
    print(f" lost {len(lost)} of {len(written)} writes, from the last {window_s:.2f} s")
    assert window_s <= BACKUP_WINDOW_S and release.cluster_ids != {old_id}


def write_etcd_data(directory, *commands):
    """Run etcd with a key in `directory`/data, and run etcdctl `commands` against it."""
    tools = etcd_release("3.6")
    url, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    flags = f"--listen-client-urls={url} --advertise-client-urls={url} --listen-peer-urls={peer}"
    quiet = {"cwd": directory, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([tools / "etcd", "--data-dir=data", *flags.split()], **quiet) as etcd:
        try:
            with petcd.Client(url, timeout=60) as client:
                client["old"] = "value"
            for words in commands:
                subprocess.run([tools / "etcdctl", "--endpoints", url, *words], check=True, **quiet)
        finally:
            etcd.terminate()


@on_request
def test_a_snapshot_of_etcd_is_restored_with_bitnamis_values_if_it_has_authentication(release):
    release.upgrade("replicaCount=0", "backup.enabled=true")
    root = "root:" + release.secret("petcd-root")["password"]
    write_etcd_data(
        release.volume("petcd-backup"),
        ("snapshot", "save", "open.db"),
        ("user", "add", root),
        ("auth", "enable"),
        ("--user", root, "snapshot", "save", "etcd.db"),
    )
    release.helm("uninstall", "petcd")
    release.upgrade(
        "restore.enabled=true,restore.existingClaim=petcd-backup,restore.snapshot=open.db",
        "autoCompactionRetention=12h,service.type=NodePort,service.port=12379",
        "global.storageClass=-,global.imageRegistry=docker.io/library",
        "extraEnv[0].name=ETCD_QUOTA_BACKEND_BYTES,extraEnv[0].value=4294967296",
    )
    assert wait_for_job(release) == "failed"
    assert "authentication disabled" in release.kubectl("logs", "job/petcd-restore")
    release.kubectl("delete", "job/petcd-restore", "pvc/data-petcd-0")
    release.upgrade("restore.snapshot=etcd.db")
    assert wait_for_job(release) == "succeeded"
    release.upgrade("restore.enabled=false")
    release.settle(3)
    assert '"auto-compaction":"periodic 12h"' in release.pod(0).log()
    service = release.api("GET", "services/petcd")["spec"]
    for address in ((service["clusterIP"], 12379), (NODE_IP, service["ports"][0]["nodePort"])):
        with release.session(*address) as send:
            assert send("kv/range", key="b2xk")["kvs"]


@on_request
def test_the_image_rejects_a_volume_of_bitnamis_image_until_it_may_take_it_over(release):
    release.root_secret = ""
    release.upgrade("replicaCount=0", "backup.enabled=true")
    write_etcd_data(volume := release.volume("petcd-backup"))
    subprocess.run(["chown", "-R", "1001:0", volume], check=True)
    found = release.api("GET", "statefulsets/petcd", group="apis/apps/v1")
    restricted = found["spec"]["template"]["spec"]["containers"][0]["securityContext"]

    def run(ordinal, user, **variables):
        container = {
            "name": "petcd",
            "image": IMAGE,
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "volumeMounts": [{"name": "data", "mountPath": "/bitnami/etcd"}],
            "securityContext": restricted | {"runAsUser": user, "readOnlyRootFilesystem": False},
        }
        spec = {
            "containers": [container],
            "restartPolicy": "Never",
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "petcd-backup"}}],
        }
        release.api("POST", "pods", {"metadata": {"name": f"petcd-{ordinal}"}, "spec": spec})
        return release.pod(ordinal)

    swapped = run(0, 999, ALLOW_NONE_AUTHENTICATION="yes")
    release.wait(lambda: "ETCD_TAKE_OVER" in swapped.log() and not swapped.pid(), "no rejection")
    advice = {"ETCD_DATA_DIR": "/bitnami/etcd/data", "ETCD_TAKE_OVER": "true"}
    advised = run(1, 1001, ALLOW_NONE_AUTHENTICATION="yes", **advice)
    assert "b2xk" in release.keys(advised)


def create_secret(release, name, source=None):
    """Create a Secret with a password, and with a new CA or the CA of the Secret `source`."""
    cert, key = (release.directory / f"{source or name}.{kind}" for kind in ("crt", "key"))
    if source is None:
        release.node.run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}"),
            *("-keyout", key, "-out", cert, "-addext"),
            f"subjectAltName=DNS:petcd,DNS:*.petcd-members.{release.namespace}.svc",
        )
    files = f"--from-file=ca.crt={cert},tls.crt={cert},tls.key={key}"
    release.kubectl("create", "secret", "generic", name, files, "--from-literal=password=secret")


def wait_for_client_ca(release, secret):
    expected = {"ca.crt": release.secret(secret)["ca.crt"]}
    release.wait(
        lambda: release.api("GET", "configmaps/petcd-client-ca").get("data") == expected,
        "the client CA is not published",
    )


@on_request
def test_one_member_grows_to_three_with_mutual_tls_and_existing_secrets(release):
    release.certificate = release.root_secret = "own"
    create_secret(release, "own")
    create_secret(release, "copy", source="own")
    create_secret(release, "peer")
    with pytest.raises(Rejected, match="has the same CA"):
        release.upgrade(*MUTUAL_TLS, "tls.peer.existingSecret=copy")
    release.upgrade("replicaCount=1", *MUTUAL_TLS, "tls.peer.existingSecret=peer")
    one = release.settle(1)
    wait_for_client_ca(release, "own")
    release.upgrade("replicaCount=3")
    assert changed(one, release.settle(3)) == []


@on_request
def test_a_second_rendering_cannot_replace_the_generated_secrets(release):
    apply(release, release.helm("template", "petcd", CHART, RELEASED_SIZE))
    release.settle(3)
    with pytest.raises(Rejected, match="immutable"):
        apply(release, release.helm("template", "petcd", CHART, RELEASED_SIZE))
    apply(release, (DEPLOY / "kubernetes/secure/petcd.yaml").read_text())
    wipe(release, 1)
    release.settle(3)


def old_chart():
    return extract_release("deploy") / "deploy/helm/petcd"


@on_request
def test_the_last_release_upgrades_pod_by_pod(release):
    source = extract_release("src") / "src"
    compileall.compile_dir(source, quiet=1)
    release.node.load(petcd_image(release.directory, f"petcd:{LAST_RELEASE}", source / "petcd"))
    release.helm("install", "petcd", old_chart(), "--set", TEST_VALUES)
    members = release.settle(3)
    release.upgrade()
    assert release.settle(3) == members


@on_request
def test_the_chart_adopts_the_plain_manifests(release):
    release.root_secret = ""
    apply(release, (DEPLOY / "kubernetes/insecure/petcd.yaml").read_text())
    members = release.settle(3)
    adopt = ("install", "petcd", CHART, "--take-ownership", "--server-side=false")
    with pytest.raises(Rejected, match="does not protect an existing cluster"):
        release.helm(*adopt, "--set=tls.peer.enabled=false")
    release.helm(*adopt, "-f", CHART / "values-insecure.yaml", "--set", TEST_VALUES)
    release.upgrade("replicaCount=4")
    assert changed(members, release.settle(4)) == []


@on_request
def test_an_upgrade_keeps_the_volume_size_of_an_earlier_chart(release):
    values = "--set=replicaCount=0,backup.enabled=true,backup.keySecret=key"
    for flags in ([], [values], ["--reset-then-reuse-values"], ["--reuse-values"]):
        release.helm("install", "petcd", old_chart(), values, RELEASED_SIZE)
        notes = release.helm("upgrade", "petcd", CHART, *flags)
        assert release.template_size() == "10Gi" and "Expand the data volumes" in notes
        release.helm("uninstall", "petcd")


@on_request
def test_an_explicit_volume_size_stays(release):
    release.helm("install", "petcd", old_chart(), "--set=replicaCount=0,persistence.size=1.5Gi")
    release.upgrade()
    with pytest.raises(Rejected, match=r"cannot change persistence\.size"):
        release.upgrade("persistence.size=20Gi")
    release.helm("upgrade", "petcd", CHART, "--set=replicaCount=0")
    assert release.template_size() == "1536Mi"


@on_request
def test_a_new_volume_size_keeps_the_existing_claims(release):
    values = f"--set={TEST_VALUES},image.tag={PETCD_VERSION}"
    release.helm("install", "petcd", old_chart(), values, RELEASED_SIZE)
    members = release.settle(3)
    release.stop_all(lambda: release.helm("uninstall", "petcd"))
    release.upgrade()
    assert release.settle(3) == members and release.template_size() == "20Gi"
    pods = release.pods()
    release.kubectl("delete", "statefulset/petcd", "--cascade=orphan")
    release.upgrade("persistence.size=30Gi")
    assert release.settle(3) == members and release.pods() == pods
    assert release.template_size() == "30Gi" and release.claim_sizes() == ["10Gi"] * 3


@on_request
def test_manifests_apply_over_earlier_ones_with_the_same_volume_size(release):
    for file in MANIFESTS:
        for deploy in (old_chart().parents[1], DEPLOY):
            name = file if deploy == DEPLOY else file.removeprefix("insecure/")
            text = (deploy / "kubernetes" / name).read_text()
            apply(release, text.replace("replicas: 3", "replicas: 0"))
    template = ("template", "petcd", CHART, "--set=replicaCount=0", MANIFESTS[file][1])
    with pytest.raises(Rejected, match="updates to statefulset spec"):
        apply(release, release.helm(*template))
    apply(release, release.helm(*template, RELEASED_SIZE))


@on_request
@pytest.mark.parametrize("seed", range(30))
def test_a_random_sequence_of_operations_keeps_the_invariants(release, seed):
    sequence = Sequence(release, seed)
    try:
        sequence.run()
    finally:
        print(*sequence.history)
