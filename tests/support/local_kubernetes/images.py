"""Packs image archives from files on this machine, in seconds and without a registry.

`./dev kubernetes` builds the Containerfile instead, which takes minutes. It uses these images only
for earlier releases.
"""

import hashlib
import importlib.metadata
import json
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from packaging.requirements import Requirement

from tests.support.tools.deployment_files import CMD, ENTRYPOINT, INSTRUCTIONS

_PAUSE = "#include <unistd.h>\nint main(void) { for (;;) pause(); }"
_LIBRARY = f"usr/local/lib/python{sysconfig.get_python_version()}"
_UNUSED = re.compile(r"site-packages|test|config-.*|idlelib|ensurepip|lib2to3|tkinter|distutils")


def pause_image(directory: Path) -> Path:
    """Pack the image of the process that holds a pod's namespaces."""
    program = directory / "pause"
    subprocess.run(["cc", "-static", "-xc", "-", "-o", program], input=_PAUSE.encode(), check=True)
    config = {"Entrypoint": ["/pause"], "User": "65535"}
    return _pack(directory, "localhost/pause:1", {"pause": program}, config)


def petcd_image(directory: Path, tag: str, package: Path) -> Path:
    """Pack `package` and this Python, with the Containerfile's layout, user and entry point."""
    standard, python = Path(sysconfig.get_path("stdlib")), Path(sys.executable).resolve()
    files = {f"{_LIBRARY}/{x.name}": x for x in standard.iterdir() if not _UNUSED.fullmatch(x.name)}
    installed = {package, *package.parent.glob("*__mypyc*.so"), *_dependencies("petcd")}
    files |= {f"{_LIBRARY}/site-packages/{each.name}": each for each in installed}
    extensions = [so for each in installed - {package} for so in each.rglob("*.so")]
    extensions += standard.glob("lib-dynload/*.so")
    linked = subprocess.run(["ldd", python, *extensions], capture_output=True, text=True).stdout
    for name, path in re.findall(r"^\t(?:(\S+) => )?(/\S+)", linked, re.MULTILINE):
        files.setdefault(f"usr/local/lib/{name}" if name else path[1:], Path(path))
    files["usr/local/bin/python"] = python
    files["usr/local/bin/tini"] = Path(shutil.which("tini-static"))
    script = files["usr/local/bin/etcd"] = directory / "etcd"
    script.write_text("#!/usr/local/bin/python\nfrom petcd.cli.etcd import main\nmain()\n")
    script.chmod(0o755)
    config = {
        "Entrypoint": ENTRYPOINT,
        "Cmd": CMD,
        "User": INSTRUCTIONS["USER"],
        "WorkingDir": INSTRUCTIONS["WORKDIR"],
        "Env": ["PATH=/usr/local/bin", "LD_LIBRARY_PATH=/usr/local/lib", "PYTHONHOME=/usr/local"],
    }
    return _pack(directory, tag, files, config)


def _dependencies(name: str) -> Iterator[Path]:
    """Yield the top-level files and directories of everything that a distribution requires."""
    for required in map(Requirement, importlib.metadata.requires(name) or ()):
        if not required.marker or required.marker.evaluate({"extra": ""}):
            found = importlib.metadata.distribution(required.name)
            tops = {file.parts[0] for file in found.files} - {"..", "__pycache__"}
            yield from (Path(found.locate_file(top)) for top in tops)
            yield from _dependencies(required.name)


def _pack(directory: Path, tag: str, files: Mapping[str, Path], config: object) -> Path:
    """Write an OCI archive. containerd would compress the layer of a Docker archive."""
    with tempfile.TemporaryDirectory(dir=directory) as temporary:
        root, blobs = Path(temporary, "root"), Path(temporary, "blobs", "sha256")
        blobs.mkdir(parents=True)
        for name, source in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).symlink_to(source)

        def blob(kind: str, content: object) -> dict[str, object]:
            data = content if isinstance(content, bytes) else json.dumps(content).encode()
            digest, kind = hashlib.sha256(data).hexdigest(), f"application/vnd.oci.image.{kind}"
            (blobs / digest).write_bytes(data)
            return {"mediaType": kind, "digest": f"sha256:{digest}", "size": len(data)}

        # Other tests may be writing bytecode. For a file that has changed, tar exits with 1.
        excluded = [f"--exclude={each}" for each in ("*.opt-?.pyc", "*.pyc.*", "*.c")]
        tar = ["tar", "-chC", root, "--mode=a+rX", *excluded, "."]
        ended = subprocess.run(tar, stdout=subprocess.PIPE)
        assert ended.returncode in (0, 1)
        layer = blob("layer.v1.tar", ended.stdout)
        image = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]},
        }
        manifest = {"schemaVersion": 2, "config": blob("config.v1+json", image), "layers": [layer]}
        name = {"io.containerd.image.name": tag if "/" in tag else f"docker.io/library/{tag}"}
        entry = blob("manifest.v1+json", manifest) | {"annotations": name}
        index = {"schemaVersion": 2, "manifests": [entry]}
        Path(temporary, "index.json").write_text(json.dumps(index))
        Path(temporary, "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
        archive, parts = directory / "image.tar", ("oci-layout", "index.json", "blobs")
        subprocess.run(["tar", "-cf", archive, "-C", temporary, *parts], check=True)
    return archive
