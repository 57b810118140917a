"""Short shell scripts that use the installed commands, with the output that they must print."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

BIN = Path(sys.executable).parent
# Each script is a list of command lines, each with a pattern that its output must contain.
SCRIPTS = {
    "keys": [
        ("etcdctl put /app/color red", "OK"),
        ("etcdctl get /app/color", "red"),
        ("etcdctl watch /app/color --rev 1 -- sh -c 'echo seen; kill $PPID'", "seen"),
        ("etcdctl lock mutex echo held", "held"),
        ("etcdctl lease grant 60", "granted with TTL"),
        ("etcdctl del /app/color", "1"),
        ("etcdctl compaction 2", "compacted revision 2"),
    ],
    "administration": [
        ("etcdctl member list", "started"),
        ("etcdctl endpoint health", "is healthy"),
        ("etcdctl defrag", "Finished defragmenting"),
        ("etcdctl user add ann:secret", "User ann created"),
        ("etcdctl role add reader", "Role reader created"),
        ("etcdctl auth status", "false"),
        ("etcdctl snapshot save backup.db", "Snapshot saved"),
        ("etcdutl snapshot status backup.db -w json", '"revision"'),
        ("etcdutl snapshot restore backup.db --data-dir restored", "restored snapshot"),
    ],
    "v2": [("etcdctl set /old 1", "1"), ("etcdctl ls /", "/old")],
    "dumps": [
        ("petcd ctl put /saved/a 1", "OK"),
        ("petcd tree /saved", "a"),
        ("petcd dump --prefix /saved keys.jsonl", ""),
        ("petcd ctl del /saved/a", "1"),
        ("petcd load keys.jsonl", ""),
        ("petcd ctl get /saved/a", "/saved/a\n1"),
        ("petcd diff keys.jsonl keys.jsonl", ""),
        ("echo 'a: no' >a.yaml; echo 'b = 0o7' >b.toml; echo C=1 >c.env", ""),
        ("petcd config apply --prefix /applied --yes a.yaml b.toml c.env", "3 to add"),
    ],
    "messages": [
        ("petcd queue push mails hello", ""),
        ("petcd queue pull mails", "hello"),
        ("petcd topic publish prices 42", ""),
        ("petcd topic subscribe prices --after 0 --count 1", "42"),
    ],
    "local": [
        ("etcd --version", r"etcd Version: 3\.5"),
        ("petcd server --version", r"etcd Version: 3\.5"),
        ("petcd utl version", r"3\.5"),
        ("petcd init tls && ls tls", "ca"),
        ("petcd render units && ls units", r"etcd\.service"),
        ("petcd completion bash", "complete"),
        ("petcd compile --help", "--into"),
    ],
}


def environment(endpoint: str) -> dict[str, str]:
    env = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    return {**env, "PATH": f"{BIN}:{env['PATH']}", "ETCDCTL_ENDPOINTS": f"http://{endpoint}"}


def output_of(line: str, endpoint: str, directory: Path) -> str:
    """Runs a shell line, which must succeed or be ended by SIGTERM. Returns stdout and stderr."""
    done = subprocess.run(
        ["sh", "-c", line],
        cwd=directory,
        env=environment(endpoint),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode in (0, -signal.SIGTERM, 128 + signal.SIGTERM), (line, done.stdout)
    assert "Traceback" not in done.stdout, (line, done.stdout)
    return done.stdout


def check_script(name: str, endpoint: str, directory: Path) -> None:
    for line, pattern in SCRIPTS[name]:
        assert re.search(pattern, output_of(line, endpoint, directory)), line
