"""etcd's permission decision for an inverted range: a range [key, end) with `end` <= `key`.

An inverted range is empty, so it reads and deletes nothing. The decision still matters, because
denying the range denies the whole transaction that contains it. etcd's decision depends on the
shape of the interval tree in which etcd stores the user's permissions. A petcd member in a cluster
with etcd members must reach the same decision as they do, so this module builds an identical tree.

The tree is a red-black tree of the granted ranges, ordered by start key. A search for [key, end)
succeeds if it reaches a granted range that contains `key`. If the range in a tree node lies
entirely between `end` and `key`, the search does not descend into that node's children. It can
therefore miss a granted range that contains `key`.

Source: red-black insertion (Cormen et al., Introduction to Algorithms, 13.3), and the observed
search behavior of etcd 3.5's interval tree.
"""

from collections.abc import Iterable

from petcd.core.auth.key_ranges import Range

LEFT, RIGHT = 0, 1


class _Node:
    """One granted range. `above` is the parent, and `below` holds the left and right children."""

    __slots__ = ("above", "below", "end", "is_red", "start")

    def __init__(self, start: bytes, end: bytes | None, above: _Node | None) -> None:
        self.start = start
        self.end = end
        self.is_red = True
        self.above = above
        self.below: list[_Node | None] = [None, None]

    @property
    def side(self) -> int:
        """Whether this node is its parent's LEFT or RIGHT child."""
        assert self.above is not None
        return RIGHT if self.above.below[RIGHT] is self else LEFT


class GrantedTree:
    """A red-black tree of the key ranges granted to one user.

    The insertion order determines the tree's shape, so `ranges` must be in the order in which the
    user's roles list them.
    """

    __slots__ = ("_root",)

    def __init__(self, ranges: Iterable[Range]) -> None:
        self._root: _Node | None = None
        for start, end in ranges:
            self._insert(start, end)

    def allows(self, key: bytes, end: bytes) -> bool:
        """Whether etcd's search for [key, end) finds a granted range. Requires `end` <= `key`."""
        waiting = [self._root]
        while waiting:
            node = waiting.pop()
            if node is None:
                continue
            if key < node.start:
                waiting.append(node.below[LEFT])
            elif node.end is None or key < node.end:
                return True
            elif node.start < end:
                waiting += node.below
        return False

    def _insert(self, start: bytes, end: bytes | None) -> None:
        above, node, side = None, self._root, LEFT
        while node is not None:
            side = LEFT if start < node.start else RIGHT
            above, node = node, node.below[side]
        new = _Node(start, end, above)
        if above is None:
            self._root = new
        else:
            above.below[side] = new
        self._balance(new)

    def _balance(self, node: _Node) -> None:
        """Restore the invariant that no red node has a red parent, after inserting `node`."""
        while (parent := node.above) is not None and parent.is_red:
            grandparent = parent.above
            assert grandparent is not None, "the root is black"
            side = parent.side
            uncle = grandparent.below[1 - side]
            if uncle is not None and uncle.is_red:
                parent.is_red = uncle.is_red = False
                grandparent.is_red = True
                node = grandparent
                continue
            if node.side != side:
                self._rotate_up(node)
                node, parent = parent, node
            parent.is_red, grandparent.is_red = False, True
            self._rotate_up(parent)
        assert self._root is not None
        self._root.is_red = False

    def _rotate_up(self, node: _Node) -> None:
        """Rotate a node into its parent's position."""
        parent = node.above
        assert parent is not None
        side, above = node.side, parent.above
        inner = node.below[1 - side]
        if above is None:
            self._root = node
        else:
            above.below[parent.side] = node
        node.above, parent.above = above, node
        node.below[1 - side], parent.below[side] = parent, inner
        if inner is not None:
            inner.above = parent
