"""The shell examples of the introductory and reference pages print what the pages show."""

import contextlib
from pathlib import Path

import pytest
from doc_examples import DOCS, Shell
from external_tools import require_tool
from peers import start

PAGES = (
    "getting-started/quickstart.md",
    "getting-started/etcdctl.md",
    "getting-started/keys.md",
    "reference/v2.md",
)


@pytest.mark.parametrize("name", PAGES)
def test_the_commands_of_a_page_print_what_the_page_shows(name: str, tmp_path: Path) -> None:
    page = (DOCS / name).read_text()
    if "$ curl" in page:
        require_tool("curl")
    with contextlib.closing(start("petcd")) as peer:
        endpoint = f"127.0.0.1:{peer.server.port}"
        replace = {"127.0.0.1:2379": endpoint}
        environment = {"ETCDCTL_ENDPOINTS": f"http://{endpoint}"}
        with Shell(tmp_path, replace=replace, environment=environment) as shell:
            shell.check(page)
