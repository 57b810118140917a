"""Generates the console's test objects, `tests/support/data/kubernetes_objects.tar.xz`.

    ./dev exec python -m devtools.generators.kubernetes_objects

`kubernetes_objects.go` makes up a value for every field of each kind that the console knows.
Kubernetes' Go modules encode the objects, so the test does not depend on the console's own table of
fields. The generator needs `go`, with which it downloads these modules.
"""

import io
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

from devtools.generators.kubernetes_fields import KINDS, VERSION

TARGET = Path(__file__).resolve().parents[2] / "tests/support/data/kubernetes_objects.tar.xz"


def kinds_source() -> str:
    """Return a Go file that lists an empty object of each kind, by apiVersion."""
    imports, rows = ['import "k8s.io/apimachinery/pkg/runtime"'], []
    for version, (package, kinds) in KINDS.items():
        alias = package.replace("/", "")
        imports.append(f'import {alias} "k8s.io/api/{package}"')
        objects = ", ".join(f"&{alias}.{kind}{{}}" for kind in kinds.split())
        rows.append(f'"{version}": {{{objects}}},')
    table = ["var kinds = map[string][]runtime.Object{", *rows, "}"]
    return "\n".join(["package main", *imports, *table, ""])


def generate(folder: Path) -> dict[str, bytes]:
    """Run the Go program in the empty `folder`, and return the files that it writes, by name."""
    shutil.copy(Path(__file__).with_suffix(".go"), folder)
    (folder / "kinds.go").write_text(kinds_source())
    (folder / "go.mod").write_text(f"module objects\nrequire k8s.io/api {VERSION}\n")
    (folder / "out").mkdir()
    subprocess.run(["go", "run", "-mod=mod", "."], cwd=folder, check=True)
    return {path.name: path.read_bytes() for path in sorted((folder / "out").iterdir())}


def main() -> None:
    """Write the archive. It has no timestamps, so each run writes the same bytes."""
    with tempfile.TemporaryDirectory() as folder:
        files = generate(Path(folder))
    with tarfile.open(TARGET, "w:xz") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


if __name__ == "__main__":
    main()
