"""`petcd tree`: shows keys as a tree of folders, split at a separator.

Without `--sizes`, the command reads only the keys that it shows: the member counts the keys in each
folder without returning them. With `--sizes`, the command reads all keys once, in order, and adds
the size of each key to the folders that contain it.
"""

import os
from collections.abc import Callable, Iterable, Sequence

from petcd.base.go_text.units import format_size
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.output.bar import Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.keys.connection import open_cluster
from petcd.client.requests.listing import folder_of
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown


class Branch:
    """A key or a folder. With `--sizes`, `size` is the total size in bytes of all keys and values
    in this branch. Without that flag, it is 0."""

    __slots__ = ("below", "count", "is_folder", "raw_key", "size")

    def __init__(self, raw_key: bytes, count: int, is_folder: bool) -> None:
        self.raw_key = raw_key
        self.count = count
        self.is_folder = is_folder
        self.size = 0
        self.below: list[Branch] = []


Below = Callable[[Branch], Sequence[Branch]]


class Printer:
    """Prints a tree line by line. `below` is a function that takes a folder and returns the
    children to print under it."""

    def __init__(self, session: Session, below: Below, depth_max: int) -> None:
        self._line = session.console.line
        self._below = below
        self._depth_max = depth_max
        self._sizes = session.flags.boolean("sizes")

    def root(self, root: Branch) -> None:
        """Print the whole tree."""
        self._line(self._described(shown(root.raw_key) if root.raw_key else "(all keys)", root))
        self._children(root, "", 1)

    def fields(self, branch: Branch, depth: int = 0) -> dict[str, object]:
        """Return the JSON object of `branch`, which is `depth` levels under the root."""
        fields: dict[str, object] = {"key": branch.raw_key, "count": branch.count}
        if self._sizes:
            fields["bytes"] = branch.size
        if branch.is_folder:
            children = () if 0 < self._depth_max <= depth else self._below(branch)
            fields["children"] = [self.fields(child, depth + 1) for child in children]
            fields["omitted"] = max(0, branch.count - sum(child.count for child in children))
        return fields

    def _children(self, folder: Branch, indent: str, depth: int) -> None:
        children = self._below(folder)
        hidden = folder.count - sum(child.count for child in children)
        for number, child in enumerate(children, 1):
            is_last = number == len(children) and hidden <= 0
            name = shown(child.raw_key[len(folder.raw_key) :])
            self._line(indent + ("└── " if is_last else "├── ") + self._described(name, child))
            if child.is_folder and depth != self._depth_max:
                self._children(child, indent + ("    " if is_last else "│   "), depth + 1)
        if hidden > 0:
            self._line(f"{indent}└── ... {hidden:,} more keys")

    def _described(self, name: str, branch: Branch) -> str:
        facts = [f"{branch.count:,}"] if branch.is_folder else []
        facts += [format_size(branch.size)] if self._sizes else []
        return f"{name}  ({', '.join(facts)})" if facts else name


def run(session: Session) -> None:
    flags, is_json = session.flags, wants_json(session.flags)
    if len(session.args) > 1:
        raise CommandError(BAD_ARGUMENTS, "tree takes at most one prefix argument")
    prefix = os.fsencode(session.args[0]) if session.args else b""
    separator, limit = os.fsencode(flags.string("separator")), flags.integer("max")
    if not separator:
        raise CommandError(BAD_ARGUMENTS, "--separator cannot be empty")
    cluster, depth_max = open_cluster(session), flags.integer("depth")
    counted = cluster.count(prefix)
    root = Branch(prefix, counted.count, True)

    def below(folder: Branch) -> Sequence[Branch]:
        found = cluster.children(folder.raw_key, separator=separator, limit=limit)
        return [Branch(child.raw_key, child.count, child.is_folder) for child in found]

    if flags.boolean("sizes"):
        bar = Bar(counted.count)
        root.count = 0
        grow(root, cluster.pairs(prefix, counted.revision), separator, depth_max, limit, bar.step)
        bar.close()
        below = _grown
    printer = Printer(session, below, depth_max)
    if is_json:
        session.console.line(json_record(printer.fields(root)))
    else:
        printer.root(root)


def _grown(folder: Branch) -> Sequence[Branch]:
    return folder.below


def grow(
    root: Branch,
    pairs: Iterable[Pair],
    separator: bytes,
    depth_max: int,
    limit: int,
    seen: Callable[[], None] = lambda: None,
) -> None:
    """Build the tree under `root` from sorted `pairs`, summing each folder's count and size.

    A key is omitted from the tree if it is deeper than `depth_max`, or if it comes after the first
    `limit` children of its folder. Omitted keys still count towards the folders' totals. Setting
    `depth_max` or `limit` to 0 disables that limit.
    """
    path = [root]
    for pair in pairs:
        seen()
        while not pair.key.startswith(path[-1].raw_key):
            path.pop()
        while path[-1].is_folder and (not depth_max or len(path) <= depth_max):
            folder = folder_of(pair.key, len(path[-1].raw_key), separator)
            child = Branch(folder or pair.key, 0, bool(folder))
            if not limit or len(path[-1].below) < limit:
                path[-1].below.append(child)
            path.append(child)
        size = len(pair.key) + len(pair.value)
        for branch in path:
            branch.count += 1
            branch.size += size
        if not path[-1].is_folder:
            path.pop()


TREE = Command(
    "tree [prefix]",
    run,
    """
Shows keys as a tree, with the number of keys in each folder.

Keys in folders are counted without being read, so a shallow tree is fast on a petcd cluster of any
size. An etcd member has to visit every key to count it.""",
    (
        ("% tree", "show the top two levels"),
        ("% tree --depth 0 /registry/pods/", "show all keys under a prefix"),
        ("% tree --separator : --sizes", "split keys at colons, and show each folder's size"),
    ),
    (
        Flag("depth", UINT, 2, "number of tree levels to show (0: all)", guard=None),
        Flag(
            "max", UINT, 100, "maximum number of children to show per folder (0: all)", guard=None
        ),
        Flag(
            "separator", STRING, "/", "string that separates the path segments of a key", guard=None
        ),
        Flag(
            "sizes",
            BOOL,
            False,
            "show the total size of keys and values (reads every key)",
            guard=None,
        ),
        WRITE_OUT,
    ),
)
