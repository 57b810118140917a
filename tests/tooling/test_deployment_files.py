"""The files in deploy/ agree with each other, with the image and with the server's flags.

`tests/robustness/test_deployments.py` runs the commands and probes in these files.
"""

import re

import pytest
from deployment_files import DEPLOY, INSTRUCTIONS, ROOT, compose, kubernetes, manifests

from petcd.cli.container import etcd_arguments
from petcd.server.config.settings import load_config

(STATEFUL,) = manifests("petcd.yaml", "StatefulSet")
POD = STATEFUL["spec"]["template"]


def config_of(container):
    variables = container.environment
    return load_config(etcd_arguments(container.arguments, variables), variables)


@pytest.mark.parametrize("deployment", [compose(), kubernetes()], ids=["compose", "kubernetes"])
def test_every_member_joins_and_the_bootstrap_creates_the_first_member(deployment):
    configs = [config_of(member) for member in deployment.members]
    client_urls = tuple(url for config in configs for url in config.advertise_client_urls)
    for member, config in zip(deployment.members, configs, strict=True):
        assert config.join.urls == client_urls and not config.notes
        assert member.mount_path == INSTRUCTIONS["VOLUME"]
        assert config.data_dir.startswith(member.mount_path)
    assert len({member.volume for member in deployment.members}) == 3
    first = config_of(deployment.bootstrap)
    for name in ("name", "data_dir", "initial_advertise_peer_urls", "join"):
        assert getattr(first, name) == getattr(configs[0], name)
    assert deployment.bootstrap.volume == deployment.members[0].volume


def test_the_pods_find_each_other_before_they_are_ready():
    services = {s["metadata"]["name"]: s["spec"] for s in manifests("petcd.yaml", "Service")}
    headless = services[STATEFUL["spec"]["serviceName"]]
    assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"] is True
    assert STATEFUL["spec"]["podManagementPolicy"] == "Parallel"
    ports = {port["name"]: port["containerPort"] for port in POD["spec"]["containers"][0]["ports"]}
    for service in services.values():
        assert service["selector"] == POD["metadata"]["labels"]
        assert all(ports[port["targetPort"]] == port["port"] for port in service["ports"])


def test_the_disruption_budget_keeps_a_quorum():
    (budget,) = manifests("petcd.yaml", "PodDisruptionBudget")
    assert budget["spec"]["selector"] == STATEFUL["spec"]["selector"]
    assert budget["spec"]["selector"]["matchLabels"] == POD["metadata"]["labels"]
    assert 2 * budget["spec"]["maxUnavailable"] < STATEFUL["spec"]["replicas"]


def test_the_bootstrap_job_cannot_be_applied_and_prepares_the_claim_of_the_first_pod():
    (job,) = manifests("bootstrap.yaml", "Job")
    (claim,) = manifests("bootstrap.yaml", "PersistentVolumeClaim")
    assert "name" not in job["metadata"] and not manifests("petcd.yaml", "Job")
    assert claim["metadata"]["name"] == kubernetes().members[0].volume
    assert claim["spec"] == STATEFUL["spec"]["volumeClaimTemplates"][0]["spec"]
    group = int(INSTRUCTIONS["USER"].partition(":")[2])
    for pod in (job["spec"]["template"], POD):
        assert pod["spec"]["securityContext"]["fsGroup"] == group


@pytest.mark.parametrize(
    ("file", "page"),
    [("compose.yaml", "containers.md"), ("kubernetes/bootstrap.yaml", "kubernetes.md")],
)
def test_the_documentation_shows_the_commands_in_the_header_of_a_file(file, page):
    commands = re.findall(r"^#     (.*?)(?:  .*)?$", (DEPLOY / file).read_text(), re.MULTILINE)
    text = (ROOT / "docs" / "operating" / page).read_text()
    assert commands and [command for command in commands if command not in text] == []
