"""The Helm chart passes the linters, and agrees with the image, the server and the manifests.

`tests/robustness/test_kubernetes.py` installs the chart.
"""

import base64
import os
import re
import subprocess
import tarfile

import pytest
import yaml

from devtools.generators.manifests import CHART, DEPLOY, MANIFESTS, render
from petcd.server.config.flag_table import FLAGS
from petcd.version import PETCD_VERSION
from tests.support.harness.external_tools import require_tool
from tests.support.harness.released import extract_release
from tests.support.tools.deployment_files import INSTRUCTIONS, ROOT

EVERYTHING = (
    "tls.peer.issuerRef.name=ca,tls.client.enabled=true,tls.client.issuerRef.name=ca,"
    "tls.client.requireCertificate=true,backup.enabled=true,backup.keySecret=key,"
    "restore.enabled=true,admissionPolicy.enabled=true,metrics.podMonitor.enabled=true,"
    "metrics.prometheusRule.enabled=true,metrics.podMonitor.labels.team=a,image.pullSecrets={a},"
    "nodeSelector.disk=ssd,tolerations[0].key=a,priorityClassName=high,podLabels.team=a,"
    "persistence.storageClass=ssd,extraEnv[0].name=ETCD_LOG_LEVEL,extraEnv[0].value=warn"
)


def run(tool, *arguments, code=0):
    command, variables = [require_tool(tool), *arguments], os.environ | {"KUBECONFIG": os.devnull}
    ended = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert ended.returncode == code, ended.stdout + ended.stderr
    return ended.stderr if code else ended.stdout


@pytest.fixture(scope="module")
def specs():
    text = run("helm", "template", "db", CHART, "-n", "shop", "--set", EVERYTHING)
    return {(x["kind"], x["metadata"]["name"]): x.get("spec") for x in yaml.safe_load_all(text)}


@pytest.mark.parametrize("values", ["replicaCount=3", EVERYTHING], ids=["default", "everything"])
def test_helm_lint_passes(values):
    run("helm", "lint", "--strict", CHART, "--set", values)


def test_the_packaged_chart_has_current_copies_of_the_license_and_the_notice(tmp_path):
    run("helm", "package", CHART, "--destination", tmp_path)
    with tarfile.open(next(tmp_path.glob("*.tgz"))) as archive:
        for name in ("LICENSE", "NOTICE"):
            assert archive.extractfile(f"petcd/{name}").read() == (ROOT / name).read_bytes()


def test_promtool_accepts_the_alert_rules_and_their_metrics_exist(specs, tmp_path):
    rules = specs["PrometheusRule", "db-petcd"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(rules))
    run("promtool", "check", "rules", tmp_path / "rules.yaml")
    source = "".join(path.read_text() for path in (ROOT / "src/petcd").rglob("*.py"))
    for rule in rules["groups"][0]["rules"]:
        metrics = re.findall(r'(\w+)\{job="shop/db-petcd"[,}]', rule["expr"])
        names = [each.removeprefix("petcd_backup_") for each in metrics if each != "up"]
        assert metrics and [name for name in names if f'{name}"' not in source] == []


@pytest.mark.parametrize("file", MANIFESTS)
def test_the_plain_manifests_are_generated_and_contain_no_secret(file):
    require_tool("helm")
    text = (DEPLOY / "kubernetes" / file).read_text()
    assert text == render(file), "run `./dev exec python -m devtools.generators.manifests`"
    assert "kind: Secret" not in text and "default" not in text


@pytest.mark.parametrize("file", MANIFESTS)
def test_the_plain_manifests_keep_their_immutable_claim_template(file):
    def claims(deploy):
        name = file if deploy == DEPLOY else file.removeprefix("insecure/")
        objects = yaml.safe_load_all((deploy / "kubernetes" / name).read_text())
        return [x["spec"]["volumeClaimTemplates"] for x in objects if x["kind"] == "StatefulSet"]

    assert claims(DEPLOY) == claims(extract_release("deploy") / "deploy")


def test_new_and_restored_members_get_20_gib(specs):
    (claim,) = specs["StatefulSet", "db-petcd"]["volumeClaimTemplates"]
    assert claim["spec"] == specs["PersistentVolumeClaim", "data-db-petcd-0"]
    assert claim["spec"]["resources"] == {"requests": {"storage": "20Gi"}}


def test_the_backup_has_a_retention_only_if_one_is_given(specs):
    assert "ETCD_BACKUP_DIR" in str(specs) and "ETCD_BACKUP_RETENTION" not in str(specs)
    text = run("helm", "template", CHART, "--set", f"{EVERYTHING},backup.retention=72h")
    assert re.search(r'ETCD_BACKUP_RETENTION,?\s+value: "?72h', text)


def test_the_chart_matches_the_version_the_image_and_the_flags(specs):
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == PETCD_VERSION
    pod = specs["StatefulSet", "db-petcd"]["template"]["spec"]
    assert pod["securityContext"]["fsGroup"] == int(INSTRUCTIONS["USER"].partition(":")[2])
    variables = {each["name"] for each in pod["containers"][0]["env"]}
    assert variables - {flag.variable for flag in FLAGS.values()} == {"NAMESPACE"}
    mounted = {each["secret"]["secretName"] for each in pod["volumes"] if "tls" in each["name"]}
    assert mounted == {s["secretName"] for (kind, _), s in specs.items() if kind == "Certificate"}


def test_the_peer_port_accepts_no_name_of_the_client_certificate(specs):
    env = specs["StatefulSet", "db-petcd"]["template"]["spec"]["containers"][0]["env"]
    (allowed,) = (x["value"] for x in env if x["name"] == "ETCD_PEER_CERT_ALLOWED_HOSTNAME")
    allowed = allowed.replace("$(NAMESPACE)", "shop")
    matches = {allowed, "*." + allowed.partition(".")[2]}
    assert matches & set(specs["Certificate", "db-petcd-peer-tls"]["dnsNames"])
    assert not matches & set(specs["Certificate", "db-petcd-client-tls"]["dnsNames"])


def test_the_generated_client_ca_is_published_without_a_key():
    text = run("helm", "template", "petcd", CHART, "--set", "tls.client.enabled=true")
    data = {x["metadata"]["name"]: x.get("data") for x in yaml.safe_load_all(text)}
    ca = base64.b64decode(data["petcd-client-tls"]["ca.crt"]).decode()
    assert data["petcd-client-ca"] == {"ca.crt": ca}


def test_the_pods_find_each_other_before_they_are_ready(specs):
    stateful = specs["StatefulSet", "db-petcd"]
    headless, pod = specs["Service", stateful["serviceName"]], stateful["template"]
    assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"] is True
    ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
    for service in (headless, specs["Service", "db-petcd"]):
        assert service["selector"] == stateful["selector"]["matchLabels"]
        assert all(ports[port["targetPort"]] == port["port"] for port in service["ports"])
    budget = specs["PodDisruptionBudget", "db-petcd"]
    assert budget == {"maxUnavailable": 1, "selector": stateful["selector"]}


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ("replicaCount=2", "replicaCount"),
        ("auth.rbac.rootPassword=x", "rbac"),
        ("backup.retention=true", "retention"),
        ("auth.enabled=null", "enabled"),
        ("fullnameOverride=a.b", "not a DNS label"),
        ("tls.client.existingSecret=x", "configured but disabled"),
        ("backup.existingClaim=x", "configured but disabled"),
        ("tls.peer.existingSecret=x,tls.peer.issuerRef.name=x", "set only one"),
        ("tls.client.enabled=true,tls.client.requireCertificate=true", "cannot issue"),
        ("restore.enabled=true", "no volume to read"),
    ],
)
def test_unknown_and_contradictory_values_are_rejected(values, error):
    assert error in run("helm", "template", CHART, "--set", values, code=1)
