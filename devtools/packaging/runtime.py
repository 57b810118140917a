"""Builds the Python that the packages carry, with petcd's dependencies and extras.

The interpreter and its shared libraries come from conda-forge, in the versions of `CONDA_PACKAGES`.
The Python libraries come from PyPI, in the versions of constraints.txt. The result runs from any
directory, and needs only glibc from the system.

A security fix in one of these packages reaches users only with a petcd release. To update a
package, change its version here; it must exist for both linux-64 and linux-aarch64.
"""

import json
import os
import platform
import shutil
from pathlib import Path

from devtools.environment import LOCK, pip, project_table, requirements
from devtools.packaging.cache import cached
from devtools.packaging.steps import run

HOME = Path("usr/lib/petcd")
"""Where the .deb and the .rpm install the runtime."""
PYTHON = "python3.15"
LIBRARY = Path("lib", PYTHON)
SITE_PACKAGES = LIBRARY / "site-packages"
GLIBC_MINOR = 28

# By package: its version, and the files that the runtime takes from it.
CONDA_PACKAGES = {
    "python": ("3.15.1=*_cp315", [f"bin/{PYTHON}"]),
    "bzip2": ("1.0.8", ["lib/libbz2.so.1.0"]),
    "libexpat": ("2.8.5", ["lib/libexpat.so.1"]),
    "libffi": ("3.7.0", ["lib/libffi.so.8"]),
    "libgcc": ("16.2.0", ["lib/libgcc_s.so.1"]),
    "liblzma": ("5.8.3", ["lib/liblzma.so.5"]),
    "libmpdec": ("4.0.0", ["lib/libmpdec.so.4"]),
    "libstdcxx": ("16.2.0", ["lib/libstdc++.so.6"]),  # for google-crc32c
    "libzlib": ("1.3.2", ["lib/libz.so.1"]),
    "openssl": ("3.6.5", ["lib/libssl.so.3", "lib/libcrypto.so.3"]),
    "zstd": ("1.5.7", ["lib/libzstd.so.1"]),
}
# Tests, build files, and the modules that need other shared libraries.
_OMITTED = (
    *("__pycache__", "site-packages", "config-3.*", "ensurepip", "pydoc_data", "test"),
    *("_test*", "_ctypes_test*", "xx*", "_xx*", "_uuid.*", "readline.*", "curses", "_curses*"),
    *("sqlite3", "_sqlite3.*", "tkinter", "_tkinter.*", "turtle*", "idlelib"),
)
# OpenSSL looks for the trusted CAs in /usr/lib/petcd/ssl. Each distribution has one of these paths.
_CA_LINKS = {"certs": "/etc/ssl/certs", "cert.pem": "/etc/pki/tls/cert.pem"}
_LICENSES = """\
Besides petcd, this directory tree contains the following unmodified builds from conda-forge, apart
from removed symbols and files. https://github.com/conda-forge has their recipes, which name the
source archives. The subdirectories here have the license texts. The licenses of the Python
libraries are in the .dist-info directories of {site_packages}.

"""


def directory() -> Path:
    """Returns the cached runtime, which callers must not change. Raises Failed and DevError."""
    project = project_table()["project"]
    assert isinstance(project, dict)
    extras = [line for lines in project["optional-dependencies"].values() for line in lines]
    wanted = [*requirements("runtime"), *extras]

    def build(work: Path, into: Path) -> None:
        _create_conda_environment(work / "conda")
        _copy_python(work / "conda", into)
        _copy_licenses(work / "conda", into / "licenses")
        _install_wheels(wanted, into / SITE_PACKAGES)
        compile_bytecode(into, LIBRARY)

    inputs = [Path(__file__).read_bytes(), LOCK.read_bytes(), repr(wanted).encode()]
    return cached("runtime", inputs, build)


def _create_conda_environment(prefix: Path) -> None:
    """Without `--relocate-prefix`, OpenSSL would read its configuration from below `prefix`."""
    run(
        *("micromamba", "create", "--yes", "--quiet", "--always-copy", "--no-pyc"),
        *("--override-channels", "--channel=conda-forge"),
        *(f"--prefix={prefix}", f"--relocate-prefix=/{HOME}"),
        *(f"{name}=={version}" for name, (version, _) in CONDA_PACKAGES.items()),
        variables={"CONDA_OVERRIDE_GLIBC": f"2.{GLIBC_MINOR}"},
    )


def _copy_python(conda: Path, into: Path) -> None:
    shutil.copytree(conda / LIBRARY, into / LIBRARY, ignore=shutil.ignore_patterns(*_OMITTED))
    (into / "bin").mkdir()
    files = [name for _, names in CONDA_PACKAGES.values() for name in names]
    for name in files:
        shutil.copy(conda / name, into / name)
    modules = (into / LIBRARY / "lib-dynload").glob("*.so")
    run("strip", "--strip-unneeded", *(into / name for name in files), *modules)
    for name in ("python", "python3"):
        (into / "bin" / name).symlink_to(PYTHON)
    (into / "ssl").mkdir()
    for name, target in _CA_LINKS.items():
        (into / "ssl" / name).symlink_to(target)


def _copy_licenses(conda: Path, into: Path) -> None:
    installed = [json.loads(path.read_text()) for path in conda.glob("conda-meta/*.json")]
    records = {record["name"]: record for record in installed}
    texts = {name: Path(r["extracted_package_dir"], "info/licenses") for name, r in records.items()}
    summary = _LICENSES.format(site_packages=SITE_PACKAGES)
    for name in CONDA_PACKAGES:
        summary += "{name} {version}, build {build}: {license}\n".format_map(records[name])
        if name in ("libgcc", "libstdcxx"):
            # These packages have only the exception to the GPL. The linker's package has the GPL.
            [linker] = (path for other, path in texts.items() if other.startswith("ld_impl_"))
            (into / name).mkdir(parents=True)
            shutil.copy(linker / "COPYING3", into / name)
            shutil.copy(conda / "share/licenses/gcc-libs/RUNTIME.LIBRARY.EXCEPTION", into / name)
        else:
            shutil.copytree(texts[name], into / name)
    (into / "README").write_text(summary)


def _install_wheels(wanted: list[str], into: Path) -> None:
    """Without `--platform`, pip would prefer the wheels that need this machine's newer glibc."""
    tags = [*(f"manylinux_2_{minor}" for minor in range(GLIBC_MINOR, 16, -1)), "manylinux2014"]
    platforms = [f"--platform={tag}_{platform.machine()}" for tag in tags]
    pip("--no-compile", "--only-binary=:all:", *platforms, f"--target={into}", *wanted)
    # The libraries' commands name the Python that built them, and RECORD has their hashes.
    shutil.rmtree(into / "bin", ignore_errors=True)
    for record in into.glob("*.dist-info/RECORD"):
        record.unlink()
    run("strip", "--strip-unneeded", *into.glob("uvloop/*.so"))


def compile_bytecode(home: Path, modules: Path) -> None:
    """Compiles `home / modules`. Users may not write bytecode, and each start would be slow."""
    run(
        *(home / "bin" / "python", "-I", "-B", "-m", "compileall", "-qf", f"-j{os.cpu_count()}"),
        *("--invalidation-mode=unchecked-hash", "-s", home, "-p", f"/{HOME}", home / modules),
    )
