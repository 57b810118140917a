"""`./dev kubernetes`: runs all scenarios of the Helm chart, with the image of `./dev image`.

Other options go to pytest. `-n` is the number of scenarios that run on the node at the same time.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.local_kubernetes.node import (
    NODE_VARIABLE,
    machine_obstacle,
    missing_tools,
    running_node,
)
from tests.support.tools.deployment_files import ROOT

# Where .ci/run puts the tools.
TOOL_DIRECTORIES = ("kubernetes/bin", "debian/usr/bin", "debian/usr/sbin")


def main() -> int | str:
    parser = argparse.ArgumentParser("./dev kubernetes", description=__doc__, allow_abbrev=False)
    parser.add_argument("--pure", action="store_true", help="do not compile petcd")
    parser.add_argument("--dns-ttl", type=int, default=30, help="of the pods' names, in seconds")
    options, rest = parser.parse_known_args()
    tools = [str(ROOT / ".cache" / each) for each in TOOL_DIRECTORIES]
    os.environ["PATH"] = os.pathsep.join([*tools, os.environ["PATH"]])
    if why := machine_obstacle() or missing_tools():
        return f"dev: {why}"
    with tempfile.TemporaryDirectory(prefix="petcd-node-") as directory:
        archive = Path(directory, "petcd.tar")
        build = [sys.executable, "-m", "devtools.packaging.image", f"--archive={archive}"]
        if code := subprocess.call(build + ["--pure"] * options.pure):
            return code
        with running_node(Path(directory), dns_ttl_s=options.dns_ttl) as node:
            node.load(archive)
            tests = ["tests/robustness/test_kubernetes.py", "-n4", "--maxschedchunk=1", "-vvrP"]
            env = os.environ | {NODE_VARIABLE: directory, "CI": "true"}  # no test is skipped
            return subprocess.call([sys.executable, "-m", "pytest", *tests, *rest], env=env)


sys.exit(main())
