"""The `petcd` command: etcd's three programs under one name, plus petcd's own subcommands.

`petcd server`, `petcd ctl` and `petcd utl` are aliases for machines where `etcd`, `etcdctl` and
`etcdutl` are the Go binaries. An alias passes its arguments on unchanged and keeps etcd's help,
errors and exit codes. `petcd_commands` lists all other subcommands and `petcd_runner` runs them.
"""

import sys
from importlib import import_module

from petcd.cli.petcd_commands import ALIASES


def main() -> None:
    """Run the command line in `sys.argv` and exit."""
    name = sys.argv[1] if len(sys.argv) > 1 else ""
    if name in ALIASES:
        sys.argv[:2] = [f"{sys.argv[0]} {name}"]
    import_module(ALIASES.get(name, "petcd.cli.petcd_runner")).main()


if __name__ == "__main__":
    main()
