"""The index entry of one version of a key, and the packed form in which the index stores it.

A tuple with its integers takes 112 to 176 bytes. The index stores one integer instead::

    version - 1  |  main - create  |  main     |  sub
    any length      44 bits           44 bits     16 bits

For a key that was put only once, the two high fields are 0 and the integer takes 32 bytes.
Otherwise it takes 48 bytes. Numbers that do not fit this layout, such as the revisions after a very
large ``--bump-revision``, are stored as a byte string of four 64-bit numbers.
"""

from struct import Struct
from typing import Final

# (create revision, version, main revision, sub revision, key)
Entry = tuple[int, int, int, int, bytes]
Packed = int | bytes

_SUB_BITS: Final = 16
_MAIN_BITS: Final = 44
# The integer is split into a low and a high half, which compiled code handles as machine words.
_LOW_BITS: Final = 60
_SUB_MAX: Final = (1 << _SUB_BITS) - 1
_MAIN_MAX: Final = (1 << _MAIN_BITS) - 1
_LOW_MAX: Final = (1 << _LOW_BITS) - 1
_WIDE: Final = Struct(">qqQQ")


def pack_entry(create: int, version: int, main: int, sub: int) -> Packed:
    """Pack the numbers of an index entry."""
    if main > _MAIN_MAX or sub > _SUB_MAX or create < 0 or create > main or version < 1:
        return _WIDE.pack(create, version, main, sub)
    low = main << _SUB_BITS | sub
    high = (version - 1) << _MAIN_BITS | main - create
    return high << _LOW_BITS | low if high else low


def unpack_entry(packed: Packed, key: bytes) -> Entry:
    """Return the index entry of ``key`` with the numbers that `pack_entry` packed."""
    if type(packed) is int:
        high = packed >> _LOW_BITS
        low = packed & _LOW_MAX
        main = low >> _SUB_BITS
        return main - (high & _MAIN_MAX), (high >> _MAIN_BITS) + 1, main, low & _SUB_MAX, key
    assert isinstance(packed, bytes), packed
    numbers = _WIDE.unpack(packed)
    return numbers[0], numbers[1], numbers[2], numbers[3], key


def unpack_revision(packed: Packed) -> tuple[int, int]:
    """Return the (main, sub) of a packed index entry."""
    if type(packed) is int:
        low = packed & _LOW_MAX
        return low >> _SUB_BITS, low & _SUB_MAX
    assert isinstance(packed, bytes), packed
    numbers = _WIDE.unpack(packed)
    return numbers[2], numbers[3]


def revision_word(main: int, sub: int) -> int:
    """Return a revision as one positive machine word, or 0 if the revision does not fit."""
    return main << _SUB_BITS | sub if main <= _MAIN_MAX and sub <= _SUB_MAX else 0


def revision_in_word(word: int) -> tuple[int, int]:
    """Return the (main, sub) of a `revision_word`."""
    return word >> _SUB_BITS, word & _SUB_MAX
