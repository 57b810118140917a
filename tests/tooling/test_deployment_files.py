"""The Compose file and the Containerfile agree with each other and with the server's flags.

`tests/robustness/test_deployments.py` runs the commands and health checks of the Compose file.
"""

import re
import tomllib

import pytest

from petcd.cli.container import etcd_arguments
from petcd.server.config.settings import load_config
from tests.support.tools.deployment_files import (
    CONTAINERFILE,
    INSTRUCTIONS,
    PASSWORD,
    ROOT,
    compose,
)


def config_of(container):
    variables = container.environment
    return load_config(etcd_arguments(container.arguments, variables), variables)


def test_every_member_joins_all_members_and_has_its_own_volume():
    members = compose()
    configs = [config_of(member) for member in members]
    client_urls = tuple(url for config in configs for url in config.advertise_client_urls)
    for member, config in zip(members, configs, strict=True):
        assert config.join.urls == client_urls and not config.notes
        assert config.initial_root_password == PASSWORD
        assert member.mount_path == INSTRUCTIONS["VOLUME"]
        assert config.data_dir.startswith(member.mount_path)
    assert len({member.volume for member in members}) == 3


def test_the_image_build_receives_every_file_that_pyproject_names():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    copied = " ".join(re.findall(r"(?m)^COPY (.*) \S+$", CONTAINERFILE)).split()
    allowed = re.findall(r"(?m)^!(.*)$", (ROOT / ".dockerignore").read_text())
    for path in ("pyproject.toml", "constraints.txt", project["readme"], *project["license-files"]):
        assert path.startswith(tuple(copied)) and path.startswith(tuple(allowed))


@pytest.mark.parametrize("file", ["deploy/compose.yaml", "Containerfile"])
def test_the_documentation_shows_the_commands_in_the_header_of_a_file(file):
    commands = re.findall(r"^#     (.*?)(?:  .*)?$", (ROOT / file).read_text(), re.MULTILINE)
    text = (ROOT / "docs/operating/containers.md").read_text()
    assert commands and [command for command in commands if command not in text] == []
