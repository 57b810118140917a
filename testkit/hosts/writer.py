"""The write load of a `ProductionCluster`. This script runs on the admin machine.

Arguments: the client's name, the key prefix, the seconds between writes, and the file that gets a
line for each acknowledged write. Each connection reads the application's copy of `petcd-tls`.
"""

import re
import sys
import time
from pathlib import Path

import petcd

DIRECTORY = Path("/root/application")


def connect(name: str) -> petcd.Client[str]:
    """A cluster with only TLS has no etcdctl.env, and a plaintext cluster has only that file."""
    paths = [*DIRECTORY.glob("etcdctl.env"), *DIRECTORY.glob("members/*/etcd.yaml")]
    text = "".join(path.read_text() for path in paths)
    urls = ",".join(re.findall(r"(?m)(?:ENDPOINTS=|^advertise-client-urls: )(\S+)", text))
    pair = str(DIRECTORY / "clients" / f"{name}.pem")
    tls = petcd.Tls(ca=str(DIRECTORY / "ca.pem"), cert=pair, key=pair) if "https" in urls else None
    return petcd.Client(sorted(set(urls.split(","))), tls=tls, timeout=3)


def main(name: str, prefix: str, interval_s: str, path: str) -> None:
    with open(path, "a", buffering=1) as record:
        while True:
            try:
                with connect(name) as client:
                    while True:
                        key = f"{prefix}{time.time_ns()}"
                        client.put(key, key)
                        record.write(f"{key}\n")
                        time.sleep(float(interval_s))
            except Exception as error:  # Any failure leaves the write unacknowledged.
                print(repr(error), flush=True)
                time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
