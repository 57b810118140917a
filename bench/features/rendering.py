"""Runs `petcd config render` on keys in folders: `/c/A/B/KEY`, with 5 keys in B and 25 in A."""

import time
from collections.abc import Sequence
from functools import partial
from itertools import count
from pathlib import Path

from bench.features.lab import (
    TIMEOUT_S,
    Lab,
    Member,
    Side,
    command_cost_s,
    cpu_of,
    flags_for,
    json_value,
    program,
)
from testkit.polling import wait_until

KEYS_PER_FILE = 25
IDLE_S, IDLE_CPU_S = 0.25, 0.001
_LINE = "{{$v := json .Value}}server {{base .Key}} {{$v.host}}:{{$v.port}}\n"
FLAT = '{{range gets "/c/*/*/*"}}' + _LINE + "{{end}}"
BY_FOLDER = (
    '{{range $a := lsdir "/c"}}{{range $b := lsdir (printf "/c/%s" $a)}}'
    '{{range gets (printf "/c/%s/%s/*" $a $b)}}' + _LINE + "{{end}}{{end}}{{end}}"
)


def member_with_folders(lab: Lab, keys: int) -> Member:
    member = lab.member("petcd", "--unsafe-no-fsync")
    member.load((f"/c/a{n // KEYS_PER_FILE}/b{n // 5}/k{n}", json_value(n)) for n in range(keys))
    return member


def roots_of(keys: int) -> list[str]:
    """Return the folders `/c/A` of so many keys."""
    return [f"/c/a{number}" for number in range(keys // KEYS_PER_FILE)]


def _command(folder: Path, member: Member, template: str, roots: Sequence[str]) -> list[str]:
    """Write one resource for each root, and return the command that renders them."""
    for name in ("conf.d", "templates"):
        (folder / name).mkdir()
    (folder / "templates" / "t").write_text(template)
    for number, root in enumerate(roots):
        resource = f'[template]\nkeys = ["{root}"]\nsrc = "t"\ndest = "{folder}/{number}"\n'
        (folder / "conf.d" / f"{number}.toml").write_text(resource)
    words = ("config", "render", f"--confdir={folder}", *flags_for(member))
    return [str(program("petcd", "petcd")), *words]


def once(lab: Lab, member: Member, template: str) -> Side:
    """Measure the rendering of all keys to one file."""
    return partial(command_cost_s, *_command(lab.folder(), member, template, ["/c"]), "--onetime")


def after_change(lab: Lab, member: Member, roots: Sequence[str]) -> Side:
    """Measure a running command with one file for each root, from one put until it is idle."""
    folder, numbers = lab.folder(), count()
    process = lab.spawn(*_command(folder, member, FLAT, roots))

    def is_idle() -> bool:
        before_s = cpu_of(process)
        time.sleep(IDLE_S)
        return cpu_of(process) - before_s < IDLE_CPU_S

    def change() -> float:
        host, before_s = f"changed{next(numbers)}", cpu_of(process)
        member.client.put("/c/a0/b0/k0", f'{{"host": "{host}", "port": 1}}')
        wait_until(lambda: host in (folder / "0").read_text() and is_idle(), timeout_s=TIMEOUT_S)
        return cpu_of(process) - before_s

    wait_until(lambda: (folder / "0").exists() and is_idle(), timeout_s=TIMEOUT_S)
    return change
