"""Command tables, and the lookup of the command that a command line names.

```
Group etcdctl        flags that all its commands inherit
  Entry get          -> "petcd.cli.ctl.get:GET", imported only when the command runs
  Group lease
    Entry grant      -> "petcd.cli.ctl.lease:GRANT"
```

A command name can be abbreviated to any unique prefix. Flags may precede the command name, and a
flag that takes a value consumes the next word. The lookup returns the deepest command or group that
the words name. The remaining words are its flags and arguments.

To add a command, add an `Entry` to a table and write a module with a `Command`.

Source: the behaviour of cobra, the command library of etcd's tools.
"""

from collections.abc import Callable, Mapping, Sequence
lazy from typing import Any

from petcd.base.go_text.quoting import quote
from petcd.cli.framework.flags import BOOL, HELP, Flag, shown_word
lazy from petcd.base.near_names import distance

SUGGESTION_DISTANCE_MAX = 2


def load(where: str) -> Any:
    """Import the module in `where`, which has the form `module:NAME`, and return its `NAME`."""
    module, _, name = where.partition(":")
    return getattr(__import__(module, fromlist=[name]), name)


class Command:
    """The declaration of a command: its help, its own flags and its implementation.

    `usage` shows the arguments. `description` and `examples` appear in the help. Each example is a
    pair of a command line and its explanation, where `%` stands for the program name. `run`
    receives the session object of the invocation, whose type depends on the program.
    `flag_error_code` is the exit code of a `petcd` subcommand whose flags cannot be parsed.
    """

    __slots__ = ("description", "examples", "flag_error_code", "flags", "run", "usage")

    def __init__(
        self,
        usage: str,
        run: Callable[[Any], None],
        description: str = "",
        examples: Sequence[tuple[str, str]] = (),
        flags: Sequence[Flag] = (),
        *,
        flag_error_code: int = 1,
    ) -> None:
        self.flag_error_code = flag_error_code
        self.usage = usage
        self.run = run
        self.description = description
        self.examples = tuple(examples)
        self.flags = tuple(flags)


class Entry:
    """A row of a command table.

    `where` locates the `Command`, as `module:NAME`. `inherits` lists which flags of the enclosing
    groups the command accepts. If `inherits` is None, the command accepts all of those flags.
    """

    __slots__ = ("inherits", "name", "summary", "where")

    def __init__(
        self, name: str, summary: str, where: str, *, inherits: tuple[str, ...] | None = None
    ) -> None:
        self.inherits = inherits
        self.name = name
        self.summary = summary
        self.where = where

    def accepted(self, flags: Sequence[Flag]) -> list[Flag]:
        """Return the group flags in `flags` that this command inherits."""
        return [flag for flag in flags if self.inherits is None or flag.name in self.inherits]

    def load(self) -> Command:
        """Import the command's module and return its declaration."""
        command = load(self.where)
        assert isinstance(command, Command), self.where
        return command


class Group:
    """Commands under a common name. Commands in the group inherit `flags`.

    If `entries` maps headings to commands, the help lists the commands under those headings, in the
    given order. Otherwise it lists them alphabetically.
    """

    __slots__ = ("description", "entries", "flags", "name", "sections", "summary")

    def __init__(
        self,
        name: str,
        summary: str,
        entries: Sequence[Entry | Group] | Mapping[str, Sequence[Entry | Group]],
        flags: Sequence[Flag] = (),
        description: str = "",
    ) -> None:
        self.name = name
        self.summary = summary
        self.sections = entries if isinstance(entries, Mapping) else {"": entries}
        self.entries = tuple(entry for section in self.sections.values() for entry in section)
        self.flags = tuple(flags)
        self.description = description

    def child(self, word: str) -> Entry | Group | None:
        """Return the child named `word`, or else the only child whose name starts with `word`.

        Returns None if no child matches, or if the abbreviation is ambiguous.
        """
        for entry in self.entries:
            if entry.name == word:
                return entry
        begun = [entry for entry in self.entries if word and entry.name.startswith(word)]
        return begun[0] if len(begun) == 1 else None


class UnknownCommand(Exception):
    """The command line names no known command. The message may suggest similar names."""


class UsageError(Exception):
    """The arguments of a `petcd` subcommand are invalid.

    `petcd` prints the message with a hint to run `--help`, and exits with `EXIT_CODE`.
    """

    EXIT_CODE = 2


class Found:
    """The result of looking up a command line in a command table.

    `path` leads from the root group to the command or group that the command line names. `words`
    holds the remaining words, which are flags and arguments.
    """

    __slots__ = ("path", "words")

    def __init__(self, path: list[Group | Entry], words: list[str]) -> None:
        self.path = path
        self.words = words

    @property
    def target(self) -> Group | Entry:
        return self.path[-1]

    @property
    def groups(self) -> list[Group]:
        """The command groups in `path`, including the last element if that is a group."""
        return [node for node in self.path if isinstance(node, Group)]

    def inherited(self) -> list[Flag]:
        """Return the flags that the target inherits from its parent groups."""
        flags = [flag for node in self.path[:-1] if isinstance(node, Group) for flag in node.flags]
        return self.target.accepted(flags) if isinstance(self.target, Entry) else flags

    def command_line(self) -> str:
        """Return the full name, including the program: `etcdctl lease grant`."""
        return " ".join([node.name for node in self.path])

    def title(self) -> str:
        """Return the name without the program (`lease grant`), or the program name for the root."""
        names = [node.name for node in self.path]
        return " ".join(names[1:] or names)


def find(root: Group, words: Sequence[str]) -> Found:
    """Look up the command or group that `words` name, with the rules of Go's cobra library.

    Raises UnknownCommand only if the top-level command is unknown. For an unknown subcommand of a
    nested group, the result is that group.
    """
    path: list[Group | Entry] = [root]
    left = list(words)
    known = [HELP, *root.flags]
    while isinstance(node := path[-1], Group):
        position = _first_argument(left, known)
        if position is None or not left[position]:
            break
        child = node.child(left[position])
        if child is None:
            if node is root:
                raise UnknownCommand(_cobra_error(root, left[position]))
            break
        del left[position]
        path.append(child)
        if isinstance(child, Group):
            known += child.flags
    return Found(path, left)


def find_strictly(
    root: Group, words: Sequence[str], aliased: Sequence[tuple[str, Group]] = ()
) -> Found:
    """Like `find`, but raise UnknownCommand for an unknown subcommand at any level.

    Top-level commands cannot be abbreviated. The error is one line and suggests similar names.
    `aliased` has the top-level names that run another program, each with that program's commands.
    """
    position = _first_argument(words, [HELP, *root.flags])
    if position is not None and all(entry.name != words[position] for entry in root.entries):
        raise UnknownCommand(_suggestion(root, root.name, words[position], aliased))
    found = find(root, words)
    if isinstance(found.target, Group):
        position = _first_argument(found.words, [HELP, *found.inherited(), *found.target.flags])
        if position is not None:
            word = found.words[position]
            raise UnknownCommand(_suggestion(found.target, found.command_line(), word))
    return found


def _suggestion(
    group: Group, command_line: str, word: str, aliased: Sequence[tuple[str, Group]] = ()
) -> str:
    """Return the error for an unknown subcommand of `group`, with the closest names."""
    similar = [entry.name for entry in group.entries if word and _is_similar(word, entry.name)]
    closest = sorted(similar, key=lambda name: _distance(word.lower(), name))
    groups = [(entry.name, entry) for entry in group.entries if isinstance(entry, Group)]
    nested = [
        f"{name} {word}"
        for name, inner in (*aliased, *groups)
        if any(child.name == word for child in inner.entries)
    ]
    text = f"unknown command {quote(shown_word(word))} for {quote(command_line)}"
    if names := nested or closest:
        return f"{text}; did you mean {' or '.join([quote(name) for name in names])}?"
    return f"{text}; see '{command_line} --help'"


def _first_argument(words: Sequence[str], known: Sequence[Flag]) -> int | None:
    """Return the index of the first word that is neither a flag nor a flag's value, or None."""
    longs = {f"--{flag.name}" for flag in known if flag.kind == BOOL}
    shorts = {flag.short for flag in known if flag.kind == BOOL}
    pos = 0
    while pos < len(words):
        word = words[pos]
        if word == "--":
            return None
        pos += 1
        if word[:2] == "--":
            takes_next = "=" not in word and word not in longs
        elif word[:1] == "-" and len(word) > 1:
            takes_next = "=" not in word and len(word) == 2 and word[1] not in shorts
        else:
            return pos - 1
        pos += takes_next
    return None


def _cobra_error(root: Group, word: str) -> str:
    text = f"unknown command {quote(shown_word(word))} for {quote(root.name)}"
    similar = [entry.name for entry in root.entries if _is_similar(word, entry.name)]
    if similar:
        text += "\n\nDid you mean this?\n" + "".join([f"\t{name}\n" for name in similar])
    return text


def _is_similar(word: str, name: str) -> bool:
    return name.startswith(word.lower()) or _distance(word.lower(), name) <= SUGGESTION_DISTANCE_MAX


def _distance(one: str, other: str) -> int:
    return distance(one, other)
