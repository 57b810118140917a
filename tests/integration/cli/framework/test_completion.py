"""Completion scripts, in the shells that are installed."""

import shutil
import subprocess
from pathlib import Path

import pytest

from petcd.cli.ctl.table import ROOT
from petcd.cli.framework.commands import Group
from petcd.cli.framework.completion import SHELLS, places
from petcd.cli.utl.table import ROOT as ETCDUTL

CASES = {
    "etcdctl l": {"lease", "lock"},
    "etcdctl lease gr": {"grant"},
    "etcdctl --endpoints x:1 lease grant --write": {"--write-out"},
    "etcdctl get --pref": {"--prefix"},
    "etcdctl put get --ig": {"--ignore-value", "--ignore-lease"},
    "etcdctl endpoint health --clu": {"--cluster"},
}
BASH = """
source "$1"
COMP_WORDS=($2)
COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
_etcdctl
printf '%s\\n' "${COMPREPLY[@]}"
"""
ZSH = """
compdef() { : }
_describe() { print -rl -- "${(@)${(@P)2}%%:*}" }
source "$1"
words=(${=2})
CURRENT=$#words
_etcdctl
"""
FISH = 'source $argv[1]; complete -C "$argv[2]"'
RUNS = {"bash": ("-c", BASH, "-"), "zsh": ("-fc", ZSH, "-"), "fish": ("-N", "-c", FISH)}


@pytest.mark.parametrize("shell", RUNS)
def test_completion_offers_the_valid_next_words(shell: str, tmp_path: Path) -> None:
    program = shutil.which(shell)
    if program is None:
        pytest.skip(f"no {shell} here")
    script = tmp_path / "script"
    script.write_text(SHELLS[shell]("etcdctl", ROOT))
    for line, wanted in CASES.items():
        command = [program, *RUNS[shell], str(script), line]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        offered = {word.split("\t")[0] for word in done.stdout.splitlines()}
        begun = line.rpartition(" ")[2]
        assert {word for word in offered if word.startswith(begun)} == wanted, line


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("root", [ROOT, ETCDUTL], ids=["etcdctl", "etcdutl"])
def test_every_command_and_flag_is_in_every_script(shell: str, root: Group) -> None:
    script = SHELLS[shell](root.name, root)
    for place in places(root):
        assert place.path in script
        for word, _ in place.words:
            assert word.lstrip("-") in script
