"""The steps of `./dev release [STEP]`. Each step reads and writes `dist/`.

The workflow runs each step as a job, except that it builds the image with Docker. Every wheel is
built from the sdist, so all files for PyPI have the same metadata.
"""

import os
import runpy
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from devtools.builds import DIST
from devtools.environment import CACHE, PYTHON, ROOT, activated, ensure, ensure_venv, pip
from devtools.output import DevError, last_line, progress, say
from devtools.release import sources
from devtools.release.trial import try_artifact

VERSION: str = runpy.run_path(str(ROOT / "src/petcd/version.py"))["PETCD_VERSION"]
SDIST = f"petcd-{VERSION}.tar.gz"
PLAIN_WHEEL = f"petcd-{VERSION}-py3-none-any.whl"
COMPILED_WHEEL = f"petcd-{VERSION}-cp{sys.version_info.major}{sys.version_info.minor}-*.whl"
CI_TOOLS = (CACHE / "kubernetes" / "bin", CACHE / "debian" / "usr" / "sbin")  # from .ci/run


def build_sdist() -> None:
    """Replaces `dist/` with one that holds the tested sdist and pure-Python wheel."""
    ensure("release")
    shutil.rmtree(DIST, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="petcd-sdist-") as name:
        sources.copy_sources(Path(name))
        with progress("building the sdist and the pure-Python wheel"):
            html = output_of(str(PYTHON), "-m", "readme_renderer", f"{name}/README.md")
            if sources.repository_url():
                sources.check_links(html)
            output_of(str(PYTHON), "-m", "build", "--sdist", "-n", f"--outdir={DIST}", name)
            wheel_from_sdist("0")
    try_artifact(built(SDIST), is_compiled=False)
    try_artifact(built(PLAIN_WHEEL), is_compiled=False)


def build_compiled_wheel() -> None:
    ensure_venv()
    with progress("compiling the sdist, with profile-guided optimization (about ten minutes)"):
        wheel_from_sdist("profile")
    try_artifact(built(COMPILED_WHEEL), is_compiled=True)


def wheel_from_sdist(mode: str) -> None:
    arguments = ("--no-deps", "--no-cache-dir", f"--wheel-dir={DIST}", str(built(SDIST)))
    pip(*arguments, verb="wheel", variables={"PETCD_COMPILE": mode})


def build_packages() -> None:
    run_dev("package", "--try", str(built(COMPILED_WHEEL)))


def build_chart() -> None:
    """In GitHub Actions, the chart's default image is the one that the workflow publishes."""
    repository = os.environ.get("GITHUB_REPOSITORY")
    image = f"ghcr.io/{repository.lower()}" if repository else "petcd"
    with progress("packaging the Helm chart"), tempfile.TemporaryDirectory() as name:
        chart = shutil.copytree(ROOT / "deploy/helm/petcd", Path(name, "petcd"))
        values = chart / "values.yaml"
        values.write_text(values.read_text().replace("repository: petcd", f"repository: {image}"))
        versions = (f"--version={VERSION}", f"--app-version={VERSION}")
        output_of("helm", "package", str(chart), *versions, f"--destination={DIST}")
        manifests = output_of("helm", "template", str(built(f"petcd-{VERSION}.tgz")))
        if f"{image}:{VERSION}" not in manifests:
            raise DevError(f"the packaged chart does not use the image {image}:{VERSION}")


def build_image() -> None:
    archive = DIST / f"petcd-{VERSION}-image.tar"
    DIST.mkdir(exist_ok=True)
    archive.unlink(missing_ok=True)  # Buildah does not overwrite an archive
    run_dev("image", f"--archive={archive}")


class Step(NamedTuple):
    """One kind of artifact, and what a machine needs to build it."""

    build: Callable[[], None]
    tools: tuple[str, ...] = ()
    needs_root: bool = False


STEPS = {
    "sdist": Step(build_sdist),
    "wheel": Step(build_compiled_wheel),
    "packages": Step(
        build_packages, ("debootstrap", "dpkg-deb", "micromamba", "rpmbuild"), needs_root=True
    ),
    "chart": Step(build_chart, ("helm",)),
    "image": Step(build_image, ("buildah", "debootstrap", "podman", "runc"), needs_root=True),
}


def lacking(step: Step) -> list[str]:
    missing = [tool for tool in step.tools if not shutil.which(tool, path=variables()["PATH"])]
    return [*missing, "root"] if step.needs_root and os.geteuid() else missing


def variables() -> dict[str, str]:
    env = activated()
    return {**env, "PATH": os.pathsep.join([env["PATH"], *map(str, CI_TOOLS)])}


def output_of(*command: str) -> str:
    done = subprocess.run(command, env=variables(), capture_output=True, text=True, check=False)
    if done.returncode:
        raise DevError(f"{' '.join(command)} failed: {last_line(done.stdout + done.stderr)}")
    return done.stdout


def run_dev(*arguments: str) -> None:
    command = [sys.executable, str(ROOT / "dev"), *arguments]
    if code := subprocess.run(command, env=variables(), check=False).returncode:
        raise SystemExit(code)  # the command has printed the reason


def built(pattern: str) -> Path:
    """Returns the file that an earlier step wrote."""
    found = list(DIST.glob(pattern))
    if len(found) != 1:
        raise DevError(f"dist/ needs one {pattern}, but has {len(found)}; run ./dev release")
    return found[0]


def check_tag() -> None:
    """Rejects a tag that would publish a wrong version or text. PyPI lets nobody replace a file."""
    if os.environ.get("GITHUB_REF_TYPE") != "tag":
        return
    if (tag := os.environ.get("GITHUB_REF_NAME")) != f"v{VERSION}":
        raise DevError(f"the tag is {tag}, but petcd's version is {VERSION}; tag v{VERSION}")
    if f"## {VERSION}" not in (ROOT / "CHANGELOG.md").read_text().splitlines():
        raise DevError(f"CHANGELOG.md lacks the heading `## {VERSION}`; correct it, and tag again")
    if "not yet on PyPI" in (ROOT / "README.md").read_text():
        raise DevError("README.md says that petcd is not on PyPI; see Releases in CONTRIBUTING.md")


def release(arguments: list[str]) -> int:
    """Runs the named step, or every step whose tools are installed. CI may skip no step."""
    if len(arguments) > 1 or not set(arguments) <= STEPS.keys():
        raise DevError(f"release takes one of {', '.join(STEPS)}; got {' '.join(arguments)}")
    check_tag()
    skipped = []
    for name in arguments or STEPS:
        if missing := lacking(STEPS[name]):
            skipped.append(f"{name} was not built: this machine lacks {', '.join(missing)}")
        else:
            STEPS[name].build()
    for path in sorted(DIST.glob("*")):
        print(path, flush=True)
    for line in skipped:
        say(line)
    return int(bool(skipped) and (bool(arguments) or os.environ.get("CI") == "true"))
