"""The servers that the matrix can run, and the cache of the references' outcomes."""

import fcntl
import hashlib
import os
import secrets
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from cryptography.x509.oid import ExtendedKeyUsageOID as Usage

from faults.disasters.steps import Sequence
from faults.disasters.verdict import ETCD, Outcome, decode_outcome
from petcd.tools.cluster_files.authority import Authority
from testkit import etcd_releases
from testkit.releases import RELEASES, ROOT, extract_commit

REFERENCES = (ETCD, *RELEASES)
CHECKOUT = "checkout"
# Increase this number when a change to the trial can change an outcome.
TRIAL_VERSION = 2
TRIAL_TIMEOUT_S = 1800.0


class TrialFailed(Exception):
    """A run ended without an outcome, or the program does not exist."""


class Program(NamedTuple):
    name: str
    python: str = sys.executable
    import_path: str = ""  # the directory that contains petcd, if `python` must not use its own
    binaries: str = ""  # the directory of an etcd


def find_program(name: str) -> Program:
    """Resolve `checkout`, a reference, a virtual environment, or a directory that contains petcd.

    Raises TrialFailed, MissingCommit and etcd_releases.Unavailable.
    """
    if name == CHECKOUT:
        return Program(name, import_path=os.environ.get("PETCD_COMPILED", ""))
    if name == ETCD:
        return Program(name, binaries=str(etcd_releases.build(name.removeprefix("etcd-"))))
    if name in RELEASES:
        return Program(name, import_path=str(extract_commit(RELEASES[name], "src") / "src"))
    directory = Path(name).absolute()
    if (directory / "bin/python").exists():
        return Program("installed", python=str(directory / "bin/python"))
    if (directory / "petcd/cli").is_dir():
        return Program("installed", import_path=str(directory))
    raise TrialFailed(f"{name} is neither a reference nor a directory with an installed petcd")


def _write_keys(folder: Path) -> None:
    """Write the files that `security` names. The trial may run a petcd that cannot do that."""
    now, uses = datetime.now(UTC), (Usage.SERVER_AUTH, Usage.CLIENT_AUTH)
    ca = Authority.make("disasters", now)
    member = ca.sign("member", hosts=["127.0.0.1"], uses=uses, lifetime=timedelta(1), now=now)
    (folder / "ca.pem").write_bytes(ca.trusted())
    (folder / "member.pem").write_bytes(member.pem())
    (folder / "token.key").write_text(secrets.token_hex(32))


def run_trial(program: Program, sequence: Sequence, logs: Path) -> Outcome:
    """Run a sequence once, and leave the transcript and the members' logs in `logs`."""
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    _write_keys(logs)
    hidden = ("ETCD_", "ETCDCTL_", "PYTHONDONTWRITEBYTECODE")
    env = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
    env["PYTHONPATH"] = os.pathsep.join(filter(None, [program.import_path, str(ROOT)]))
    words = [program.python, "-m", "faults.disasters.trial", str(logs), program.binaries]
    with (logs / "transcript").open("w") as transcript:
        try:
            # Linux divides the CPU by session, and many clusters time out on one share.
            subprocess.run(
                words,
                input=sequence.encode().encode(),
                stdout=transcript,
                stderr=transcript,
                env=env,
                timeout=TRIAL_TIMEOUT_S,
                start_new_session=True,
                check=True,
            )
        except subprocess.SubprocessError:
            raise TrialFailed(f"{program.name} has no outcome; see {transcript.name}") from None
    return decode_outcome((logs / "outcome.json").read_text())


def run_cached(program: Program, sequence: Sequence, index: int, cache: Path) -> Outcome:
    """Return the outcome of a reference's run number `index`. The cache also keeps the logs."""
    text = f"{TRIAL_VERSION} {Path(program.binaries).name} {sequence.encode()}"
    logs = cache / f"{hashlib.sha256(text.encode()).hexdigest()[:16]}-{program.name}-{index}"
    cache.mkdir(parents=True, exist_ok=True)
    with open(f"{logs}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Another command may need the same run.
        if (logs / "outcome.json").exists():
            return decode_outcome((logs / "outcome.json").read_text())
        return run_trial(program, sequence, logs)
