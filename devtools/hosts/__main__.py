"""`./dev hosts`: isolated Debian hosts with a real systemd, to try petcd as an operator would.

Host hN has the address 10.0.0.N. The host `operator` reaches the others with ssh and scp. Every
host sees .cache/hosts/shared at /mnt.
"""

import argparse
import os
import shutil
import sys
from pathlib import Path

from devtools.packaging.development import current_deb
from devtools.packaging.steps import step
from testkit.hosts import image, network
from testkit.hosts.host import Host

DIRECTORY = network.ROOT / ".cache" / "hosts"
POWER = {
    "reboot": Host.reboot,
    "power-off": Host.power_off,
    "power-on": Host.power_on,
    "replace": Host.replace,
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev hosts", description=__doc__)
    commands = parser.add_subparsers(dest="action", required=True)
    up = commands.add_parser("up", help="boot new hosts and the operator's machine")
    up.add_argument("count", type=int, nargs="?", default=3, choices=range(1, 10))
    install = commands.add_parser("install", help="install the checkout as a .deb")
    install.add_argument("hosts", nargs="*", help="default: all hosts")
    install.add_argument("--deb", type=Path, help="install this package instead")
    run = commands.add_parser("run", help="run a shell command on a host, as ssh does")
    run.add_argument("hosts", nargs=1)
    run.add_argument("words", nargs=argparse.REMAINDER, help="default: an interactive shell")
    for name, method in POWER.items():
        summary = (method.__doc__ or "").partition(".")[0]
        commands.add_parser(name, help=summary).add_argument("hosts", nargs="+")
    commands.add_parser("down", help="stop all hosts and delete their files")
    return parser.parse_args()


def start(count: int) -> None:
    if network.is_up(DIRECTORY):
        sys.exit("dev: the hosts already run; stop them with ./dev hosts down")
    with step("preparing the Debian image, which takes minutes the first time"):
        image.base_image()
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    with step("booting"):
        network.up(DIRECTORY, count, operator=True, owner=0)
        for host in network.connect(DIRECTORY).values():
            host.wait_for_boot()
    print((DIRECTORY / "hosts").read_text().partition("\n")[2], end="")


def control(arguments: argparse.Namespace) -> None:
    if not network.is_up(DIRECTORY):
        sys.exit("dev: no hosts run; start them with ./dev hosts up")
    hosts = network.connect(DIRECTORY)
    if unknown := set(arguments.hosts) - hosts.keys():
        sys.exit(f"dev: unknown host {unknown.pop()}; the hosts are {', '.join(hosts)}")
    for host in (hosts[name] for name in arguments.hosts or hosts):
        if arguments.action == "run":
            os.execvp("bash", host.command(" ".join(arguments.words) or "bash"))
        elif arguments.action == "install":
            print(host.install(arguments.deb or current_deb()), end="", flush=True)
        else:
            POWER[arguments.action](host)


def main() -> None:
    arguments = parse()
    if arguments.action == "down":
        network.down(DIRECTORY)
        shutil.rmtree(DIRECTORY, ignore_errors=True)
    elif arguments.action != "up":
        control(arguments)
    elif obstacle := image.machine_obstacle() or image.missing_tools():
        sys.exit(f"dev: {obstacle}")
    else:
        start(arguments.count)


if __name__ == "__main__":
    try:
        main()
    except image.CommandFailed as error:
        sys.exit(f"dev: {error}")
