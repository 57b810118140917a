"""The commands of docs/getting-started/curl.md, run in order, print the documented output."""

from pathlib import Path

from tests.support.docs.pages import follow
from tests.support.harness.external_tools import require_tool


def test_each_command_prints_what_the_page_shows(tmp_path: Path) -> None:
    require_tool("curl")
    with follow("getting-started/curl.md", tmp_path, {"$ curl ": "$ curl -s "}) as page:
        page.start_member()
        page.run_until("/v3/watch")
        page.start('"created":true')
