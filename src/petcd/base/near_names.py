"""Finds the setting or command that an unknown name was probably meant to be."""

import re
from collections.abc import Iterable
from functools import lru_cache

_WORD = re.compile(r"[A-Z]?[a-z]+[0-9]*|[A-Z]+[0-9]*(?![a-z])|[0-9]+")
_PROGRAMS = frozenset(("etcd", "petcd", "etcdctl", "experimental"))
# Words that people add to a name or omit from it without meaning another setting.
_OPTIONAL = frozenset(
    ("initial", "file", "path", "log", "list", "max", "enable", "enabled", "encryption")
)
_SYNONYMS = {
    **dict.fromkeys(("pw", "pwd", "pass", "passwd"), "password"),
    "admin": "root",
    "auth": "authentication",
    "ca": "cacert",
    "quota": "limit",
    "size": "byte",
}
_LETTERS_PER_TYPO = 6  # with fewer, `backup-keep` would be `backup-key`
_NOT_NEAR = 10
_CACHED_MAX = 1024  # more than the names of all flags and YAML keys

Words = tuple[str, ...]


def nearest(name: str, known: Iterable[str]) -> str:
    """Return the name in `known` that `name` nearly is, or "" if there is none.

    Near names differ in case, separators, a program's prefix, plural endings, the order of their
    words, a word such as `file`, one omitted word, a synonym, or a typo.
    """
    words = _words(name)
    score, found = min(((_score(words, _words(each)), each) for each in known), default=(0, ""))
    return found if score < _NOT_NEAR else ""


@lru_cache(_CACHED_MAX)
def _words(name: str) -> Words:
    return tuple(word for word in map(str.lower, _WORD.findall(name)) if word not in _PROGRAMS)


def _score(words: Words, known: Words) -> int:
    if (typos := _typos(words, known)) < _NOT_NEAR:
        return typos
    core, known_core = _core(words), _core(known)
    if not (core and known_core):
        return _NOT_NEAR
    if set(core) == set(known_core):
        return 3
    is_shortened = len(core) > 1 and core[-1] == known_core[-1] and set(core) < set(known_core)
    if is_shortened:
        return 7
    if (typos := _typos(core, known_core)) < _NOT_NEAR:
        return 4 + typos
    return 8 if _lacks_one_word(words, known) else _NOT_NEAR


def _lacks_one_word(words: Words, known: Words) -> bool:
    """Return whether `words` has the first word of `known`, and all but one of the other words.

    Two words must be the start of `known`, because `backup-file` does not mean `backup-key-file`.
    """
    if len(words) != len(known) - 1:
        return False
    given, whole = tuple(map(_stem, words)), tuple(map(_stem, known))
    omitted = range(1 if len(given) > 2 else 2, len(whole))
    return any(given == whole[:at] + whole[at + 1 :] for at in omitted)


def _stem(word: str) -> str:
    return _SYNONYMS.get(word) or word.removesuffix("s")


@lru_cache(_CACHED_MAX)
def _core(words: Words) -> Words:
    return tuple(word for word in map(_stem, words) if not _is_optional(word))


@lru_cache(_CACHED_MAX)
def _is_optional(word: str) -> bool:
    return word in _OPTIONAL or _typos((word,), ("initial",)) < _NOT_NEAR


def _typos(words: Words, known: Words) -> int:
    """Return the number of typos. A longer name may have more, up to two."""
    one, other = "".join(words), "".join(known)
    allowed = min((len(other) + 2) // _LETTERS_PER_TYPO, 2)
    if abs(len(one) - len(other)) > allowed or len(set(one) ^ set(other)) > 2 * allowed:
        return _NOT_NEAR
    found = distance(one, other, swaps=True)
    return found if found <= allowed else _NOT_NEAR


def distance(one: str, other: str, *, swaps: bool = False) -> int:
    """Return the Levenshtein distance. With `swaps`, a swap of adjacent letters is one edit."""
    while one and other and one[0] == other[0]:  # A common prefix or suffix needs no edit.
        one, other = one[1:], other[1:]
    while one and other and one[-1] == other[-1]:
        one, other = one[:-1], other[:-1]
    before = above = list(range(len(other) + 1))
    for row, ch in enumerate(one, 1):
        line = [row]
        for column, letter in enumerate(other, 1):
            cost = above[column - 1] + (ch != letter)
            if swaps and min(row, column) > 1 and (ch, one[row - 2]) == (other[column - 2], letter):
                cost = min(cost, before[column - 2] + 1)
            line.append(min(cost, above[column] + 1, line[-1] + 1))
        before, above = above, line
    return above[-1]
