"""Installs the Helm chart on a real Kubernetes control plane, and injects faults under write load.

`local_kubernetes.release` lists the invariants. CI runs the first test, and `./dev kubernetes`
runs all tests.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import time

import pytest
from deployment_files import DEPLOY
from external_tools import etcd_release, require_tool
from local_kubernetes.control_plane import ControlPlane, Rejected
from local_kubernetes.release import CHART, Release
from released import extract_release

import petcd
from testkit.ports import free_ports

pytestmark = pytest.mark.timeout(900)
on_request = pytest.mark.skipif(
    os.environ.get("PETCD_KUBERNETES") != "all", reason="run `./dev kubernetes`"
)
DELAYING = "delaying the shutdown to keep the quorum"
BACKUP_WINDOW_S = 2.0
MUTUAL_TLS = (
    *("auth.existingSecret=own", "tls.client.existingSecret=own"),
    *("tls.client.enabled=true", "tls.client.requireCertificate=true"),
)
_numbers = itertools.count()


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    for tool in ("helm", "kubectl", "kube-apiserver", "kube-controller-manager"):
        require_tool(tool)
    with contextlib.ExitStack() as stack:
        yield ControlPlane(tmp_path_factory.mktemp("kubernetes"), stack)


@pytest.fixture
def release(plane, tmp_path):
    release = Release(plane, f"shop{next(_numbers)}", tmp_path)
    with contextlib.closing(release.kubelet):
        yield release
    print(f" {len(release.acknowledged)} writes, {release.anonymous_rejected} anonymous rejected")
    assert not release.kubelet.failures
    assert release.anonymous_rejected or not release.root_secret


def changed(before, after):
    return sorted(name for name in before if before[name] != after[name])


def break_pod(release, ordinal):
    pod = release.pod(ordinal)
    release.kubelet.broken.add(pod.name)
    pod.kill()
    release.wait(lambda: not pod.is_ready, "the pod is still ready")


def assert_keeps_running(release, pod, why=DELAYING):
    release.wait(lambda: why in pod.log() or not pod.is_running, f"{pod.name} is not deleted")
    assert pod.is_running, f"{pod.name} has stopped"
    release.wait_for_writes()


def evict(release, ordinal):
    name = f"petcd-{ordinal}"
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    return release.kubelet.api("POST", f"pods/{name}/eviction", eviction)


def wipe(release, ordinal):
    pod = release.pod(ordinal)
    release.kubectl("delete", f"pvc/data-{pod.name}", f"pod/{pod.name}", "--wait=false")
    release.wait(lambda: pod.is_gone, "the pod has not stopped")


def stop_all(release, command):
    with release.outage():
        command()
        release.wait(lambda: not release.pods(), "the pods have not stopped")


def wait_for_job(release):
    def result():
        jobs = release.plane.request("GET", f"/apis/batch/v1/namespaces/{release.namespace}/jobs")
        status = jobs["items"][0]["status"]
        return next((each for each in ("succeeded", "failed") if status.get(each)), None)

    return release.wait(result, "the Job has not finished")


def test_a_plain_install_is_secure_and_survives_a_rollout_while_pod_0_is_unready(release):
    release.helm("install", "petcd", CHART)
    members = release.settle(3)
    listed = release.wait(lambda: release.call(release.pod(0), "cluster/member/list"), "no list")
    assert all(each["peerURLs"][0].startswith("https://") for each in listed["members"])
    secrets = {name: release.kubelet.secret(name) for name in ("petcd-root", "petcd-peer-tls")}
    old = release.pods()

    break_pod(release, 0)
    last = release.pod(2)
    release.upgrade("podAnnotations.rollout=a")
    assert_keeps_running(release, last)
    release.kubelet.broken.clear()
    assert release.settle(3) == members and all(pod.is_gone for pod in old)
    assert {name: release.kubelet.secret(name) for name in secrets} == secrets


@on_request
def test_scaling_from_3_to_5_to_3_to_5_reuses_the_volumes(release):
    release.upgrade()
    three, first = release.settle(3), release.pods()
    release.upgrade("replicaCount=5")
    five = release.settle(5)
    assert not any(pod.is_deleted for pod in first)

    release.upgrade("replicaCount=3")
    release.wait(lambda: evict(release, 1), "the budget allows no eviction")
    release.wait(lambda: release.pod(1) not in first, "the evicted pod has not stopped")
    assert release.settle(3) == three

    release.upgrade("replicaCount=5")
    assert changed(five, release.settle(5)) == ["petcd-3", "petcd-4"]
    assert (release.kubelet.volume("data-petcd-4") / "data" / "member.old-1").exists()

    break_pod(release, 4)
    release.upgrade("replicaCount=3", "podAnnotations.rollout=a")
    assert release.settle(3) == three


@on_request
def test_kubectl_scale_keeps_the_quorum(release):
    release.upgrade("replicaCount=5")
    release.settle(5)
    break_pod(release, 0)
    with pytest.raises(Rejected, match="petcd-0 is not ready"):
        release.upgrade("replicaCount=3")
    release.kubectl("scale", "statefulset/petcd", "--replicas=3")
    release.wait(lambda: len(release.pods()) == 4, "no pod has stopped")
    (held,) = (pod for pod in release.pods() if pod.is_deleted)
    assert_keeps_running(release, held, "2 of 4 voting members")
    release.kubelet.broken.clear()
    members = release.settle(3)

    release.kubectl("scale", "statefulset/petcd", "--replicas=1")
    for ordinal in (1, 2):
        assert_keeps_running(release, release.pod(ordinal), "cannot shrink")
    release.kubectl("scale", "statefulset/petcd", "--replicas=3")
    release.upgrade("replicaCount=3")
    assert release.settle(3) == members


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

    release.kubectl("delete", "pods", "--all", "--timeout=180s")
    assert release.settle(3) == members

    for ordinal in (0, 1):  # A lost quorum must not restart the survivor.
        break_pod(release, ordinal)
    survivor = release.pod(2)
    release.wait(lambda: not survivor.is_ready, "the survivor is still ready")
    assert survivor.passes("livenessProbe")
    with release.outage():
        release.kubectl("delete", "pods", "--all", "--timeout=180s")
    release.kubelet.broken.clear()
    assert release.settle(3) == members

    stop_all(release, lambda: release.helm("uninstall", "petcd"))
    release.upgrade()
    assert release.settle(3) == members


@on_request
def test_a_member_keeps_running_while_the_api_server_does_not_respond(release):
    release.upgrade()
    release.settle(3)
    process = release.pod(1).process
    release.plane.api_server.send_signal(signal.SIGSTOP)
    try:
        process.terminate()
        assert_keeps_running(release, release.pod(1))
    finally:
        release.plane.api_server.send_signal(signal.SIGCONT)
    assert process.wait() == 0
    release.settle(3)


@on_request
def test_a_backup_is_restored_after_the_loss_of_all_data_volumes(release):
    release.kubectl("create", "secret", "generic", "key", f"--from-literal=key={'k' * 42}A=")
    release.upgrade("backup.enabled=true", "backup.keySecret=key")
    release.settle(3)
    release.upgrade("podAnnotations.rollout=a")
    release.settle(3)
    lost_s, old = time.monotonic(), release.pods()
    with release.outage():
        release.kubelet.broken |= {pod.name for pod in old}
        for pod in old:
            pod.kill()
        release.kubectl("delete", "pvc,pods", "-l", "app.kubernetes.io/name=petcd")
    release.kubelet.broken.clear()
    release.wait(
        lambda: sum(p not in old and "waiting to join the" in p.log() for p in release.pods()) == 3,
        "the empty pods do not wait",
    )

    stop_all(release, lambda: release.upgrade("replicaCount=0"))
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


@on_request
def test_a_snapshot_of_etcd_is_restored_only_if_it_has_authentication(release, tmp_path):
    release.upgrade("replicaCount=0", "backup.enabled=true")
    volume, tools = release.kubelet.volume("petcd-backup"), etcd_release("3.6")
    url, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    flags = f"--listen-client-urls={url} --advertise-client-urls={url} --listen-peer-urls={peer}"
    quiet = {"cwd": tmp_path, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([tools / "etcd", *flags.split()], **quiet) as etcd:
        try:
            with petcd.Client(url, timeout=60) as client:
                client["old"] = "value"
            root = "root:" + release.kubelet.secret("petcd-root")["password"]
            for words in (
                ("snapshot", "save", volume / "open.db"),
                ("user", "add", root),
                ("auth", "enable"),
                ("--user", root, "snapshot", "save", volume / "etcd.db"),
            ):
                subprocess.run([tools / "etcdctl", "--endpoints", url, *words], check=True, **quiet)
        finally:
            etcd.kill()
    release.helm("uninstall", "petcd")
    source = ("restore.existingClaim=petcd-backup", "restore.snapshot=open.db")
    release.upgrade("restore.enabled=true", *source)
    assert wait_for_job(release) == "failed"
    assert any("authentication disabled" in pod.log() for pod in release.kubelet.pods.values())
    release.kubectl("delete", "job/petcd-restore", "pvc/data-petcd-0")
    release.upgrade("restore.snapshot=etcd.db")
    assert wait_for_job(release) == "succeeded"
    release.upgrade("restore.enabled=false")
    release.settle(3)
    assert "b2xk" in release.keys(release.pod(2))


def create_secret(release, name, source=None):
    """Create a Secret with a password, and with a new CA or the CA of the Secret `source`."""
    if source is None:
        source = name
        release.plane.self_signed(name, f"DNS:petcd,DNS:*.petcd-members.{release.namespace}.svc")
    files = f"--from-file=ca.crt={source}.crt,tls.crt={source}.crt,tls.key={source}.key"
    release.kubectl("create", "secret", "generic", name, files, "--from-literal=password=secret")


def wait_for_client_ca(release, secret):
    expected = {"ca.crt": release.kubelet.secret(secret)["ca.crt"]}
    release.wait(
        lambda: release.kubelet.api("GET", "configmaps/petcd-client-ca").get("data") == expected,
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
def test_a_release_of_the_previous_chart_upgrades_although_its_values_have_mistakes(release):
    old = extract_release("src", "deploy", version="0.3.0")
    release.certificate = release.root_secret = "own"
    release.kubelet.images["petcd:0.3.0"] = old / "src"
    create_secret(release, "own")
    values = (
        *MUTUAL_TLS,
        "tls.peer.existingSecret=own",
        "backup.enabled=true",
        "minReadySeconds=0",
    )
    release.helm("install", "petcd", old / "deploy/helm/petcd", "--set", ",".join(values))
    members = release.settle(3)
    notes = release.helm("upgrade", "petcd", CHART, "--reuse-values")
    assert "has the same CA" in notes and "backup.keySecret is blank" in notes
    assert release.settle(3) == members
    wait_for_client_ca(release, "own")
    with pytest.raises(Rejected, match="extraEnv overrides ETCD_CLIENT_CERT_AUTH"):
        release.upgrade("extraEnv[0].name=ETCD_CLIENT_CERT_AUTH")


@on_request
def test_a_second_rendering_cannot_replace_the_generated_secrets(release):
    release.kubectl("apply", "-f-", text=release.helm("template", "petcd", CHART))
    release.settle(3)
    with pytest.raises(Rejected, match="immutable"):
        release.kubectl("apply", "-f-", text=release.helm("template", "petcd", CHART))
    release.kubectl("apply", "-f", DEPLOY / "kubernetes" / "secure")
    wipe(release, 1)
    release.settle(3)


@on_request
def test_the_released_manifests_upgrade_to_the_new_manifests_and_to_the_chart(release):
    old = extract_release("src", "deploy", version="0.2.0")
    release.root_secret, release.kubelet.images["petcd"] = "", old / "src"
    release.kubectl("create", "-f", old / "deploy/kubernetes/bootstrap.yaml")
    assert wait_for_job(release) == "succeeded"
    release.kubectl("delete", "jobs", "--all")
    release.kubectl("apply", "-f", old / "deploy/kubernetes/petcd.yaml")
    members = release.settle(3)
    assert '"caller":"peer/' in release.pod(0).log()  # only 0.2.0 has this package

    release.kubectl("apply", "-f", DEPLOY / "kubernetes")
    assert release.settle(3) == members and '"caller":"peer/' not in release.pod(0).log()

    adopt = ("install", "petcd", CHART, "--take-ownership", "--server-side=false")
    with pytest.raises(Rejected, match="does not protect an existing cluster"):
        release.helm(*adopt, "--set=tls.peer.enabled=false")
    release.helm(*adopt, "-f", CHART / "values-insecure.yaml")
    release.upgrade("replicaCount=4")
    assert changed(members, release.settle(4)) == []
