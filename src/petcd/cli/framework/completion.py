"""Generates shell completion scripts from a command table.

A script contains every command and flag name, so completion never has to start the program.

    path        words that may follow
    ""          get put lease ... --endpoints ...
    "lease"     grant revoke ... --endpoints ...
    "get"       --prefix ... --endpoints ...

A script determines the current path by scanning the words before the cursor. It skips any word that
is not a subcommand of the path so far, because that word is an argument or a flag value.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from petcd.cli.framework.commands import Entry, Group
from petcd.cli.framework.flags import HELP, Flag


class Completions(NamedTuple):
    """A command path, with the subcommands and flags that may follow it, as (name, help) pairs."""

    path: str
    commands: list[tuple[str, str]]
    flags: list[tuple[str, str]]

    @property
    def words(self) -> list[tuple[str, str]]:
        """The subcommands, followed by the flags."""
        return self.commands + self.flags


def places(
    node: Group | Entry, above: Sequence[Flag] = (), path: str = ""
) -> Iterator[Completions]:
    """Yield the completions for `node`, then for each of its descendants."""
    if isinstance(node, Entry):
        own = node.load().flags
        yield Completions(path, [], _flags((*own, HELP, *node.accepted(above))))
        return
    flags = (*node.flags, *above)
    children = [(child.name, child.summary) for child in node.entries]
    yield Completions(path, children, _flags((HELP, *flags)))
    for child in node.entries:
        yield from places(child, flags, f"{path} {child.name}".lstrip())


def _flags(flags: Sequence[Flag]) -> list[tuple[str, str]]:
    return [(f"--{flag.name}", flag.usage) for flag in flags]


def _name_of(program: str) -> str:
    return "_" + re.sub(r"\W", "_", program)


def _quoted(text: str) -> str:
    """Return `text` in single quotes, for use in a shell script.

    Backslashes and single quotes are removed from `text`, so that the result is valid in every
    shell without escaping.
    """
    return "'" + text.replace("\\", "").replace("'", "") + "'"


# -- bash and zsh ----------------------------------------------------------------------------------


def _steps(found: Sequence[Completions]) -> list[str]:
    """Return a quoted shell `case` pattern, `path/subcommand`, for every subcommand in `found`.

    A script uses these patterns to recognize a typed word as a subcommand of the words before it.
    """
    return [_quoted(f"{place.path}/{name}") for place in found for name, _ in place.commands]


def _finding(found: Sequence[Completions], words: str) -> list[str]:
    """Return bash and zsh code that sets `$place` to the subcommands typed so far.

    `words` is the shell expression for the words before the cursor. The code ends by opening a
    `case` statement on `$place`, which the caller completes.
    """
    return [
        f'  for word in "{words}"; do',
        '    case "$place/$word" in',
        f'      {"|".join(_steps(found))}) place="${{place:+$place }}$word" ;;',
        "    esac",
        "  done",
        '  case "$place" in',
    ]


def bash(program: str, root: Group) -> str:
    """Return a bash script that does not need the bash-completion package."""
    found, name = list(places(root)), _name_of(program)
    lines = [
        f"# {program} completion for bash: source this file, or copy it to /etc/bash_completion.d/",
        f"{name}() {{",
        '  local cur="${COMP_WORDS[COMP_CWORD]}" word place="" words=""',
        *_finding(found, "${COMP_WORDS[@]:1:COMP_CWORD-1}"),
    ]
    for place in found:
        words = " ".join([word for word, _ in place.words])
        lines.append(f"    {_quoted(place.path)}) words={_quoted(words)} ;;")
    lines += [
        "  esac",
        '  COMPREPLY=($(compgen -W "$words" -- "$cur"))',
        "}",
        f"complete -o default -F {name} {program}",
    ]
    return "\n".join(lines)


def zsh(program: str, root: Group) -> str:
    """Return a script for zsh's native completion system."""
    found, name = list(places(root)), _name_of(program)
    lines = [
        f"#compdef {program}",
        f"# {program} completion for zsh: source this file, or copy it to $fpath as {name}",
        f"{name}() {{",
        '  local word place=""',
        "  local -a choices",
        *_finding(found, "${(@)words[2,CURRENT-1]}"),
    ]
    for place in found:
        choices = " ".join(
            [_quoted(f"{word}:{usage.replace(':', ' ')}") for word, usage in place.words]
        )
        lines.append(f"    {_quoted(place.path)}) choices=({choices}) ;;")
    lines += [
        "  esac",
        "  _describe 'command' choices || _files",
        "}",
        f'if [ "$funcstack[1]" = "{name}" ]; then',
        f'  {name} "$@"',
        "else",
        f"  compdef {name} {program}",
        "fi",
    ]
    return "\n".join(lines)


# -- fish and PowerShell ---------------------------------------------------------------------------


def fish(program: str, root: Group) -> str:
    """Return a completion script for fish."""
    found, name = list(places(root)), f"_{_name_of(program)}_place"
    lines = [
        f"# {program} completion for fish: save this as ~/.config/fish/completions/{program}.fish",
        f"function {name}",
        '    set -l place ""',
        "    for word in (commandline -opc)[2..-1]",
        f'        if contains -- "$place/$word" {" ".join(_steps(found))}',
        '            set place (string trim -- "$place $word")',
        "        end",
        "    end",
        '    test "$place" = "$argv[1]"',
        "end",
    ]
    for place in found:
        where = f"-n '{name} \"{place.path}\"'"
        for word, usage in place.commands:
            lines.append(f"complete -c {program} -f {where} -a {word} -d {_quoted(usage)}")
        for word, usage in place.flags:
            lines.append(f"complete -c {program} {where} -l {word[2:]} -d {_quoted(usage)}")
    return "\n".join(lines)


def powershell(program: str, root: Group) -> str:
    """Return a completion script for PowerShell."""
    lines = [
        f"# {program} completion for PowerShell: append this to your $PROFILE file",
        f"Register-ArgumentCompleter -Native -CommandName '{program}' -ScriptBlock {{",
        "    param($wordToComplete, $commandAst, $cursorPosition)",
        "    $places = @{",
    ]
    for place in places(root):
        words = ", ".join([f"@({_quoted(word)}, {_quoted(usage)})" for word, usage in place.words])
        lines.append(f"        {_quoted(place.path)} = @({words})")
    lines += [
        "    }",
        "    $place = ''",
        "    foreach ($element in $commandAst.CommandElements | Select-Object -Skip 1) {",
        "        if ($element.Extent.EndOffset -ge $cursorPosition) { break }",
        '        $next = "$place $element".Trim()',
        "        if ($places.ContainsKey($next)) { $place = $next }",
        "    }",
        '    $places[$place] | Where-Object { $_[0] -like "$wordToComplete*" } | ForEach-Object {',
        "        [System.Management.Automation.CompletionResult]::new(",
        "            $_[0], $_[0], 'ParameterValue', $_[1])",
        "    }",
        "}",
    ]
    return "\n".join(lines)


SHELLS: dict[str, Callable[[str, Group], str]] = {
    "bash": bash,
    "zsh": zsh,
    "fish": fish,
    "powershell": powershell,
}
