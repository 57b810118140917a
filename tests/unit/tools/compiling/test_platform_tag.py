"""The platform tags of compiled wheels."""

import sysconfig
from pathlib import Path

import pytest

from petcd.tools.compiling.platform_tag import platform_tag

# The first bytes of a library, by the architectures that it was compiled for.
MACH_O = {
    "arm64": bytes.fromhex("cffaedfe0c000001"),
    "x86_64": bytes.fromhex("cffaedfe07000001"),
    "both": bytes.fromhex("cafebabe00000002"),
}


@pytest.fixture
def macos_tag(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def tag(python_platform: str, compiled_for: str) -> str:
        monkeypatch.setattr(sysconfig, "get_platform", lambda: python_platform)
        (tmp_path / "library.so").write_bytes(MACH_O[compiled_for] + bytes(24))
        return platform_tag([tmp_path / "library.so"])

    return tag


@pytest.mark.parametrize(
    ("python_platform", "compiled_for", "expected"),
    [
        ("macosx-10.9-universal2", "arm64", "macosx_11_0_arm64"),
        ("macosx-10.13-universal2", "x86_64", "macosx_10_13_x86_64"),
        ("macosx-10.13-universal2", "both", "macosx_10_13_universal2"),
        ("macosx-14.4-arm64", "arm64", "macosx_14_0_arm64"),
        ("macosx-15-x86_64", "x86_64", "macosx_15_0_x86_64"),
    ],
)
def test_a_macos_tag_names_what_was_compiled_in_a_form_that_pip_accepts(
    macos_tag, python_platform: str, compiled_for: str, expected: str
) -> None:
    assert macos_tag(python_platform, compiled_for) == expected
