"""The command line of `./dev bench features`."""

import argparse
import asyncio
import os
import sys
import sysconfig
from collections.abc import Callable
from pathlib import Path

from bench.features.worker import ROWS
from bench.scenario_options import add_build_options, scenario_options, select_build
from testkit.servers import ROOT, compiled

# Users' commands buffer their output, keep their bytecode, and have no settings of this shell.
_OMITTED_VARIABLES = ("ETCDCTL_", "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED")
# An installed wheel lacks the benchmark and its libraries. Its own packages must come first.
_WORKER = (
    f"import sys; sys.path += {[str(ROOT), sysconfig.get_path('purelib')]!r}; "
    "from bench.features.worker import main; sys.exit(main(*sys.argv[1:]))"
)


def options(arguments: list[str]) -> argparse.Namespace:
    def add_options(parser: argparse.ArgumentParser) -> None:
        add_build_options(parser)
        parser.add_argument(
            "--etcd", type=Path, metavar="DIR", help="compare with etcd, etcdctl and etcdutl in DIR"
        )
        parser.set_defaults(server=None)  # `select_etcd` then builds the newest etcd.

    return scenario_options(
        arguments,
        name="features",
        description="Compares the CPU time of features with a peer's, or with their own at a tenth "
        "of the size.",
        scenarios={name: row.prepare for name, row in ROWS.items()},
        servers=(),
        quick_help="run one round with a fiftieth of the data, and check no target",
        add_options=add_options,
        check=select_build,
    )


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Measure the rows in a process of the chosen build, whose Python client is measured too."""
    python = str(chosen.petcd.with_name("python")) if chosen.petcd else sys.executable
    env = {x: value for x, value in os.environ.items() if not x.startswith(_OMITTED_VARIABLES)}
    env["PYTHONPATH"] = compiled()
    if chosen.etcd:
        env["PETCD_REAL_ETCD"] = str(chosen.etcd.resolve())
    words = ["quick" if chosen.quick else "full", *(chosen.names or ROWS)]
    worker = await asyncio.create_subprocess_exec(
        python, "-c", _WORKER, *words, env=env, stdout=asyncio.subprocess.PIPE
    )
    assert worker.stdout is not None
    async for line in worker.stdout:
        say(line.decode().rstrip())
    return await worker.wait()
