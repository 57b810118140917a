"""`python3 -m devtools.prepare`: installs and builds what `./dev test --all` needs from Python.

`.ci/run` calls this while it installs the other tools. Without it, each command prepares what it
needs on first use, one step after the other.
"""

import sys
from concurrent.futures import ThreadPoolExecutor

from devtools.builds import compiled_wheel
from devtools.environment import ensure, ensure_real_etcd
from devtools.output import DevError


def main() -> None:
    ensure("runtime")
    with ThreadPoolExecutor() as pool:
        wheel = pool.submit(compiled_wheel)  # pip builds it in an isolated environment
        ensure("dev", "docs")
        ensure_real_etcd()
        wheel.result()


if __name__ == "__main__":
    try:
        main()
    except DevError as error:
        sys.exit(f"dev: {error}")
