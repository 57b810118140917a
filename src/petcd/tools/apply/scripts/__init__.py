"""The Bash scripts that `petcd apply` runs as root on a host, with `set -e`."""

import shlex
from pathlib import Path


def script(name: str, /, **variables: str | int) -> str:
    """Return the script `name`.sh, preceded by the assignments of `variables`.

    Other users of the host can see the script in the process list, so it must not contain a secret.
    """
    assignments = [f"{key}={shlex.quote(str(value))}\n" for key, value in variables.items()]
    return "".join(assignments) + Path(__file__).with_name(f"{name}.sh").read_text(encoding="utf-8")
