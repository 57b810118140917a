"""A mistake in a value of the Helm chart that protects something is an error that names the value.

The cases are generated from the `x-protects` marks in the chart's schema.
"""

import copy
import json
import os
import re
import subprocess

import pytest
import yaml

from devtools.generators.manifests import CHART
from tests.support.harness.external_tools import require_tool

pytestmark = pytest.mark.slow
SCHEMA = json.loads((CHART / "values.schema.json").read_text())
SECRET = "Sw0rd fish!"
DIGEST = "sha256:" + "a" * 64
ISSUER = {"name": "ca", "kind": "Issuer", "group": "cert-manager.io"}
# Valid values that enable every protection. With these, the chart generates no keys.
PROTECTED = {
    "auth": {"enabled": True, "existingSecret": "root"},
    "tls": {
        "peer": {"enabled": True, "issuerRef": ISSUER},
        "client": {"enabled": True, "issuerRef": dict(ISSUER), "requireCertificate": True},
    },
    "backup": {"enabled": True, "keySecret": "key"},
    "admissionPolicy": {"enabled": True},
}
# An empty string is the documented default of these values, and selects no weaker setting.
DEFAULTS_TO_EMPTY = re.compile(r".*\.(existingSecret|issuerRef\.(kind|group))")


def leaves(schema=SCHEMA, path=()):
    if "properties" not in schema:
        yield ".".join(path), schema
    for name, child in schema.get("properties", {}).items():
        yield from leaves(child, (*path, name))


MARKED = [path for path, schema in leaves() if schema.get("x-protects")]
SECTIONS = sorted({path[: dot.start()] for path in MARKED for dot in re.finditer(r"\.", path)})


def render(changes, base=PROTECTED):
    """Run `helm template` with a values file, in which `changes` replace the values of `base`."""
    values = copy.deepcopy(base)
    for path, value in changes.items():
        *sections, name = path.split(".")
        section = values
        for each in sections:
            section = section.setdefault(each, {})
        section[name] = value
    command = [require_tool("helm"), "template", "petcd", CHART, "--values=-"]
    less_cpu = {"GOGC": "off", "GOMAXPROCS": "1"}
    variables, text = os.environ | less_cpu | {"KUBECONFIG": os.devnull}, yaml.safe_dump(values)
    return subprocess.run(
        command, env=variables, input=text, capture_output=True, text=True, check=False
    )


def assert_rejected(changes, path, base=PROTECTED):
    ended = render(changes, base)
    assert ended.returncode == 1, f"the chart accepts {changes}"
    # The schema's errors have the form "at '/tls/client': missing property 'enabled'".
    words = re.findall(r"\w+", ended.stderr)
    assert set(path.split(".")) <= set(words), ended.stderr
    assert SECRET not in ended.stderr and "nil pointer" not in ended.stderr


def test_every_value_declares_whether_it_protects_something():
    assert [path for path, schema in leaves() if type(schema.get("x-protects")) is not bool] == []
    assert render({}).returncode == 0  # The schema also rejects a default that it does not declare.


def assert_each_is_rejected(changes):
    """The schema reports all of its errors in one run. Only the other changes need their own."""
    errors = render(changes).stderr
    assert SECRET not in errors
    for path, value in changes.items():
        section, _, name = f"/{path}".replace(".", "/").rpartition("/")
        if not re.search(f"at '{section}(/{name}'|': .*'{name}')", errors):
            base = copy.deepcopy(PROTECTED)
            if re.fullmatch(r"tls\.\w+\.existingSecret", path):
                base["tls"][path.split(".")[1]] = {"enabled": True}
            assert_rejected({path: value}, path, base)


@pytest.mark.parametrize("value", [None, "", " ", SECRET, [SECRET]], ids=repr)
def test_a_blank_or_malformed_value_is_rejected(value):
    changes = {path: value for path in MARKED if value != "" or not DEFAULTS_TO_EMPTY.match(path)}
    assert_each_is_rejected(changes | ({"backup.retention": "3 days"} if value == SECRET else {}))


def test_a_misspelled_value_or_section_is_rejected():
    names = [path.rpartition(".") for path in MARKED]
    assert_each_is_rejected({f"{section}.{name.title()}": SECRET for section, _, name in names})
    assert_each_is_rejected({path + "s": {"enabled": True} for path in SECTIONS})


@pytest.mark.parametrize("depth", sorted({path.count(".") for path in SECTIONS}))
def test_a_blank_section_is_rejected(depth):
    assert_each_is_rejected({path: None for path in SECTIONS if path.count(".") == depth})


# For each marked value, the other values that contradict it in `PROTECTED`, or None if none can.
CONTRADICTIONS = {
    "auth.enabled": {"auth.enabled": False},
    "auth.existingSecret": {"auth.existingSecret": "", "auth.existingSecretKey": "root"},
    "auth.existingSecretKey": {"auth": {"enabled": False, "existingSecretKey": "root"}},
    "tls.peer.enabled": {"tls.peer.enabled": False},
    "tls.peer.existingSecret": {"tls.peer.existingSecret": "own"},
    "tls.peer.issuerRef.name": {"tls.peer.issuerRef": {"kind": "Issuer"}},
    "tls.peer.issuerRef.kind": {"tls.peer.issuerRef.kind": "clusterissuer"},
    "tls.peer.issuerRef.group": {"tls.peer.issuerRef.kind": "AWSPCAIssuer"},
    "tls.client.enabled": {"tls.client.enabled": False},
    "tls.client.existingSecret": {
        "tls.peer": {"existingSecret": "own"},
        "tls.client": {"enabled": True, "existingSecret": "own"},
    },
    "tls.client.issuerRef.name": {"tls.client.issuerRef": {"kind": "Issuer"}},
    "tls.client.issuerRef.kind": {"tls.client.issuerRef.kind": "clusterissuer"},
    "tls.client.issuerRef.group": {"tls.client.issuerRef.kind": "AWSPCAIssuer"},
    "tls.client.requireCertificate": {"tls.client.issuerRef": {}},
    "backup.enabled": {"backup": {"existingClaim": "own"}},
    "backup.keySecret": {"backup.enabled": False},
    "backup.retention": None,
    "admissionPolicy.enabled": None,
    "podSecurityContext.runAsNonRoot": None,
    "podSecurityContext.seccompProfile.type": None,
}


@pytest.mark.parametrize("path", MARKED)
def test_a_contradictory_value_is_rejected(path):
    if changes := CONTRADICTIONS[path]:
        assert_rejected(changes, path)


@pytest.mark.parametrize(
    ("path", "value", "named"),
    [
        ("auth.rbac", {"create": True, "rootPassword": SECRET}, "auth.rbac"),
        ("auth.client", {"secureTransport": True}, "auth.client"),
        ("auth.peer", {"useAutoTLS": True}, "auth.peer"),
        ("auth.token", {"type": "jwt"}, "auth.token"),
        ("extraEnvVars", [{"name": "ETCD_ROOT_PASSWORD", "value": SECRET}], "extraEnvVars"),
        ("networkPolicy", {"enabled": True}, "networkPolicy"),
        ("podSecurityContext.enabled", True, "podSecurityContext.enabled"),
        ("extraEnv", [{"name": "ETCD_AUTH_TOKEN", "valeu": SECRET}], "extraEnv.valeu"),
        ("extraEnv", [{"name": "ETCD_CLIENT_CERT_AUTH", "value": SECRET}], "ETCD_CLIENT_CERT_AUTH"),
        ("extraEnv", [{"name": "ETCD_CONFIG_FILE", "value": "/etcd.yaml"}], "ETCD_CONFIG_FILE"),
        ("restore.extraArgs", ["--require-auth=false"], "restore.extraArgs"),
        ("image.repository", "docker.io/bitnami/etcd", "image.repository"),
        ("image.repository", f"example.com/petcd@{DIGEST}", "image.digest"),
        ("resources", {"requests": {"cpu": 2}, "limits": {"cpu": "1500m"}}, "resources.limits.cpu"),
        ("image.registry", "docker.io", "image.registry"),
        ("resources.limit", {"cpu": 1}, "resources.limit"),
        ("service.peerPort", 12380, "service.peerPort"),
        ("service.nodePorts.client", 31379, "service.nodePorts.client"),
        ("autoCompactionMode", "revision", "autoCompactionRetention"),
        ("backup.keySecret", True, "backup.keySecret"),
    ],
)
def test_values_from_bitnami_and_overrides_of_a_protection_are_rejected(path, value, named):
    assert_rejected({path: value}, named)


def test_values_from_bitnami_have_their_effect():
    changes = {
        "global": {
            "storageClass": "fast",
            "imageRegistry": "mirror.example.com",
            "imagePullSecrets": ["one", {"name": "two"}],
            "compatibility": {"openshift": {"adaptSecurityContext": "force"}},
        },
        "image": {"repository": "example.com:5000/team/petcd", "digest": DIGEST},
        "backup.storageClass": "-",
        "resources.limits": {"memory": "512Mi", "cpu": 1},
        "autoCompactionMode": "revision",
        "autoCompactionRetention": 1000000,
        "extraEnv": [{"name": "NUMBER", "value": 2**32}, {"name": "BOOLEAN", "value": False}],
        "service": {"type": "NodePort", "port": 80, "peerPort": 2380, "annotations": {"a": "b"}},
        "service.nodePorts.client": "31379",
    }
    ended = render(changes)
    assert not ended.returncode, ended.stderr
    found = {(x["kind"], x["metadata"]["name"]): x for x in yaml.safe_load_all(ended.stdout)}
    stateful, service = found["StatefulSet", "petcd"]["spec"], found["Service", "petcd"]
    assert stateful["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"
    assert found["PersistentVolumeClaim", "petcd-backup"]["spec"]["storageClassName"] == ""
    pod = stateful["template"]["spec"]
    assert pod["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]
    assert "fsGroup" not in pod["securityContext"]
    (container,) = pod["containers"]
    assert container["image"] == f"mirror.example.com/team/petcd@{DIGEST}"
    assert container["resources"]["requests"] == {"memory": "512Mi", "cpu": "500m"}
    env = {each["name"]: each.get("value") for each in container["env"]}
    names = ("NUMBER", "BOOLEAN", "ETCD_AUTO_COMPACTION_MODE", "ETCD_AUTO_COMPACTION_RETENTION")
    assert [env[name] for name in names] == ["4294967296", "false", "revision", "1000000"]
    (port,) = service["spec"]["ports"]
    assert (service["spec"]["type"], port["port"], port["nodePort"]) == ("NodePort", 80, 31379)
    assert service["metadata"]["annotations"] == {"a": "b"}
