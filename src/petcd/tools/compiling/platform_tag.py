"""Computes a compiled wheel's platform tag from the libraries in the wheel.

    manylinux_2_17_x86_64    Linux with glibc 2.17 or newer
    linux_x86_64             known to work only on the Linux machine that built the wheel
    macosx_11_0_arm64        macOS 11 or newer on this architecture

On Linux, a shared library lists the libraries and glibc symbol versions that it needs as plain
text, so this module searches the file's bytes instead of parsing ELF. If unrelated bytes happen to
match, the tag becomes stricter than necessary, but it never claims a system on which the wheel
would not work.

On macOS, the architecture comes from the Mach-O headers. Python's own platform name is not
reliable: a universal2 Python reports both architectures, but builds for only one if the ARCHFLAGS
variable says so.

Source: the manylinux standard (PEP 600).
"""

import re
import sysconfig
from pathlib import Path

GLIBC_VERSION = re.compile(rb"GLIBC_2\.(\d+)")
LIBRARY = re.compile(rb"\0(lib[\w.+-]+\.so[\w.]*)(?=\0)")
PARTS_OF_GLIBC = {b"libc.so.6", b"libm.so.6", b"libpthread.so.0", b"libdl.so.2", b"librt.so.1"}
OLDEST = 17  # the oldest glibc 2.x that has a manylinux tag on every architecture
# A library that requires this symbol version needs glibc 2.36 or newer. Unlike other glibc symbol
# versions, its name contains no version number.
PACKED_RELOCATIONS = b"GLIBC_ABI_DT_RELR"
PACKED_RELOCATIONS_SINCE = 36
# The first 8 bytes of a 64-bit Mach-O file for one architecture: the magic number and the CPU type.
MACH_O_ARCHITECTURES = {
    b"\xcf\xfa\xed\xfe\x07\x00\x00\x01": "x86_64",
    b"\xcf\xfa\xed\xfe\x0c\x00\x00\x01": "arm64",
}
FIRST_MACOS_ON_ARM = (11, 0)


def platform_tag(libraries: list[Path]) -> str:
    """Returns the most widely installable tag that is valid for all `libraries`."""
    here = sysconfig.get_platform().replace("-", "_").replace(".", "_")
    contents = [path.read_bytes() for path in libraries]
    if here.startswith("macosx_"):
        return macos_tag(sysconfig.get_platform(), contents)
    if not here.startswith("linux_") or any(foreign_libraries(content) for content in contents):
        return here
    minor = max([OLDEST, *(needed_glibc(content) for content in contents)])
    return f"manylinux_2_{minor}_{here.removeprefix('linux_')}"


def macos_tag(platform: str, libraries: list[bytes]) -> str:
    """Return the wheel's platform tag on macOS.

    `platform` is the platform name that Python reports, such as `macosx-11.0-arm64`.
    """
    _, release, architecture = platform.split("-")
    found = {MACH_O_ARCHITECTURES.get(library[:8], "") for library in libraries} - {""}
    if len(found) == 1:
        [architecture] = found
    major, minor = (int(part) for part in f"{release}.0".split(".")[:2])
    if architecture == "arm64":
        major, minor = max((major, minor), FIRST_MACOS_ON_ARM)
    # From macOS 11 on, pip accepts only tags with the minor version 0.
    return f"macosx_{major}_{minor if major < 11 else 0}_{architecture}"


def foreign_libraries(library: bytes) -> set[bytes]:
    """Returns the shared libraries outside glibc that `library` needs, such as musl's libc."""
    return set(LIBRARY.findall(library)) - PARTS_OF_GLIBC


def needed_glibc(library: bytes) -> int:
    """Returns the minor glibc version that `library` needs (36 for 2.36), or 0 for any version."""
    versions = [int(minor) for minor in GLIBC_VERSION.findall(library)]
    if PACKED_RELOCATIONS in library:
        versions.append(PACKED_RELOCATIONS_SINCE)
    return max(versions, default=0)
