"""The commands of docs/getting-started/curl.md, run in order, print the documented output."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
from doc_examples import matches
from running_member import starting

start = pytest.fixture(starting, name="start")

PAGE = Path(__file__).resolve().parents[2] / "docs" / "getting-started/curl.md"
BLOCKS = re.findall(r"^```console\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)


def test_each_command_answers_what_the_page_says(start) -> None:
    if not shutil.which("curl"):
        pytest.skip("curl is not installed")
    host, port = start().address
    typed = re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", "".join(BLOCKS), re.MULTILINE)
    assert len(typed) > 10
    for command, expected in typed:
        command = command.replace("127.0.0.1:2379", f"{host}:{port}")
        command = command.replace("curl ", "curl --silent --noproxy '*' ", 1)
        shown = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
        assert matches(expected, shown.stdout), f"{command}\n{shown.stdout}"
