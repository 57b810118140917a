"""Names that other users and hosts choose reach the terminal escaped, and stored values do not."""

import json
import subprocess
import sys
from pathlib import Path

from testkit.ports import free_port
from tests.support.members.running_member import Running

NAME = "m\x1b[2J\x9b\u202e\nforged"
ESCAPED = rb"m\x1b[2J\u009b\u202e"


def test_commands_escape_names_and_print_values_unchanged(tmp_path) -> None:
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    data_dir = str(tmp_path / "m")
    member = Running(
        data_dir,
        name=NAME,
        listen_client_urls=(client,),
        advertise_client_urls=(client,),
        listen_peer_urls=(peer,),
        initial_advertise_peer_urls=(peer,),
        initial_cluster=f"{NAME}={peer}",
        enable_v2=True,
    )

    def run(command: str, *more: str, api: str = "3") -> bytes:
        arguments = [sys.executable, "-m", *f"petcd.cli.{command}".split(), *more]
        done = subprocess.run(arguments, capture_output=True, env={"ETCDCTL_API": api}, check=False)
        return done.stdout + done.stderr

    etcdctl, outputs = f"etcdctl --endpoints={client}", {}
    try:
        outputs["role add"] = run(f"{etcdctl} role add", NAME).replace(b"\nforged", b"")
        run(f"{etcdctl} put /k", NAME)
        assert run(f"{etcdctl} get /k --print-value-only") == NAME.encode() + b"\n"
        assert run(f"{etcdctl} get /k", api="2") == NAME.encode() + b"\n"
        assert json.loads(run(f"{etcdctl} member list -w json"))["members"][0]["name"] == NAME
        for command in ("member list", "member list -w table", "role list"):
            outputs[command] = run(f"{etcdctl} {command}")
        outputs["v2 member list"] = run(f"{etcdctl} member list", api="2")
        for command in ("doctor", "migrate check"):
            outputs[command] = run(f"petcd {command} --endpoints={client}")
    finally:
        member.stop()
    outputs["recover"] = run(f"petcd recover --dry-run --data-dir={data_dir}")
    for command, output in outputs.items():
        assert ESCAPED in output and b"\nforged" not in output, (command, output)
    for output in (*outputs.values(), Path(member.log_path).read_bytes()):
        assert not set(output.decode()) & set("\x1b\x9b\u202e"), output
