"""The two builds and the training of profile-guided optimization.

The release tier builds petcd itself in this way, and runs the wheel's tests on the result.
"""

import shutil
import subprocess
from pathlib import Path

import pytest
from setuptools import Extension

from petcd.tools.compiling import profile_guided

pytestmark = pytest.mark.slow
PROGRAM = "int main(int count, char **words) { return count > 5 ? words[5][0] : 0; }"


def build_program(directory: Path, compiler: str) -> None:
    """Builds a small C program with a profile. A missing or unusable profile fails the build."""
    source = directory / "program.c"
    source.write_text(PROGRAM)

    def build(extensions: list[Extension]) -> None:
        [each] = extensions
        program, code = directory / "program", directory / "program.o"
        compiling = ["-Wall", "-Werror", *each.extra_compile_args, "-c", source, "-o", code]
        subprocess.run([compiler, *compiling], check=True)
        subprocess.run([compiler, code, *each.extra_link_args, "-o", program], check=True)

    profile_guided.build_with_profile([Extension("program", [])], build, directory / "profile")


@pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler")
class TestBuilds:
    def test_the_second_build_finds_the_counts_of_the_first(self, tmp_path, monkeypatch) -> None:
        monkeypatch.setattr(profile_guided, "TRAINING", [tmp_path / "program"])
        build_program(tmp_path, "cc")
        shutil.rmtree(tmp_path / "profile")
        subprocess.run([tmp_path / "program"], check=True)
        assert not (tmp_path / "profile").exists(), "the final build still counts"

    @pytest.mark.parametrize(("training", "error"), [("true", "no profile"), ("false", "failed")])
    def test_a_useless_training_fails_the_build(self, training, error, tmp_path, monkeypatch):
        monkeypatch.setattr(profile_guided, "TRAINING", [training])
        with pytest.raises(SystemExit, match=error):
            build_program(tmp_path, "cc")


@pytest.mark.timeout(960)
def test_the_training_runs() -> None:
    done = subprocess.run(profile_guided.TRAINING, capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, done.stderr
