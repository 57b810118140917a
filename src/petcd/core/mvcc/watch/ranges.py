"""Finds the watched ranges that contain a key. This runs for every change, so it must be fast.

The index combines two structures:

    prefixes   one dict per prefix length: {7: {b"/nodes/": ...}, ...}
               a query truncates the key and looks it up once per *length*, not per range
    others     an AVL interval tree ordered by (start, end); each node stores the highest end in
               its subtree

Nearly all watched ranges are prefixes. The dicts cover at most PREFIX_LENGTHS_MAX different
lengths, and a prefix of any further length goes into the tree. A client therefore cannot slow down
every put by watching prefixes of thousands of different lengths.

Invariants: a query takes O(log n + hits), adding and removing take O(log n), and memory use is
O(n). No two entries have the same range. The values are opaque to the index.

Source: the augmented balanced search tree in Cormen et al., Introduction to Algorithms, 14.3.
"""

from itertools import islice

# Prefix watches are indexed in one dict per prefix length. This is the maximum number of such
# dicts; prefixes of other lengths go into an interval tree. Each dict adds about 0.1 us to every
# query, whereas a search of a small tree takes 1 to 2 us.
PREFIX_LENGTHS_MAX = 16


def prefix_of(start: bytes, end: bytes) -> bytes | None:
    """If [start, end) contains exactly the keys that begin with some prefix, return that prefix.

    Otherwise return None. An empty `end` means no upper bound.
    """
    if not end:
        # Keys are never empty, so the range from "\0" on contains all keys.
        return b"" if start == b"\0" else None
    if len(start) >= len(end) and start[: len(end) - 1] == end[:-1]:
        tail = start[len(end) - 1 :]
        if tail[0] + 1 == end[-1] and tail[1:] == b"\xff" * (len(tail) - 1):
            return start
    return None


class _Node[T]:
    """A node of the interval tree: the range [start, end) and the value stored for it.

    `max_end` is the highest range end in this node's subtree, or b"" if a range in the subtree has
    no upper bound.
    """

    __slots__ = ("end", "height", "left", "max_end", "right", "start", "value")

    def __init__(self, start: bytes, end: bytes, value: T) -> None:
        self.start = start
        self.end = end
        self.value = value
        self.left: _Node[T] | None = None
        self.right: _Node[T] | None = None
        self.height = 1
        self.max_end = end


class RangeIndex[T]:
    """A map from ranges [start, end) to values. An end of b"" means no upper bound."""

    __slots__ = ("_by_length", "_root", "_values")

    def __init__(self) -> None:
        self._values: dict[tuple[bytes, bytes], T] = {}
        self._by_length: dict[int, dict[bytes, T]] = {}
        self._root: _Node[T] | None = None

    def __len__(self) -> int:
        return len(self._values)

    def get(self, start: bytes, end: bytes) -> T | None:
        """Return the value stored for exactly the range [start, end), or None if there is none."""
        return self._values.get((start, end))

    def values(self, limit: int) -> list[T]:
        """Return the first `limit` values, in the order in which they were added."""
        return list(islice(self._values.values(), limit))

    def add(self, start: bytes, end: bytes, value: T) -> None:
        """Add a range that is not in the index."""
        assert (start, end) not in self._values, (start, end)
        self._values[start, end] = value
        prefix = prefix_of(start, end)
        if prefix is not None and self._takes_length(len(prefix)):
            self._by_length.setdefault(len(prefix), {})[prefix] = value
        else:
            self._root = _insert(self._root, _Node(start, end, value))

    def remove(self, start: bytes, end: bytes) -> None:
        """Remove a range that is in the index."""
        del self._values[start, end]
        prefix = prefix_of(start, end)
        if prefix is not None:
            same_length = self._by_length.get(len(prefix))
            if same_length is not None and prefix in same_length:
                del same_length[prefix]
                if not same_length:
                    del self._by_length[len(prefix)]
                return
        self._root = _remove(self._root, start, end)

    def holding(self, key: bytes) -> list[T]:
        """Return the values of all ranges that contain the key, in no particular order."""
        found: list[T] = []
        for length, prefixes in self._by_length.items():
            value = prefixes.get(key[:length])
            if value is not None:
                found.append(value)
        if self._root is not None:
            _collect(self._root, key, found)
        return found

    def _takes_length(self, length: int) -> bool:
        return length in self._by_length or len(self._by_length) < PREFIX_LENGTHS_MAX


# -- the tree ----------------------------------------------------------------------------------


def _collect[T](node: _Node[T], key: bytes, found: list[T]) -> None:
    if node.max_end and node.max_end <= key:
        return  # every range in this subtree ends at or before the key
    if node.left is not None:
        _collect(node.left, key, found)
    if node.start <= key:
        if not node.end or key < node.end:
            found.append(node.value)
        if node.right is not None:
            _collect(node.right, key, found)


def _insert[T](node: _Node[T] | None, new: _Node[T]) -> _Node[T]:
    if node is None:
        return new
    if (new.start, new.end) < (node.start, node.end):
        node.left = _insert(node.left, new)
    else:
        node.right = _insert(node.right, new)
    return _balanced(node)


def _remove[T](node: _Node[T] | None, start: bytes, end: bytes) -> _Node[T] | None:
    assert node is not None, (start, end)
    if (start, end) < (node.start, node.end):
        node.left = _remove(node.left, start, end)
    elif (start, end) > (node.start, node.end):
        node.right = _remove(node.right, start, end)
    elif node.left is None:
        return node.right
    elif node.right is None:
        return node.left
    else:
        successor = node.right
        while successor.left is not None:
            successor = successor.left
        node.right = _remove(node.right, successor.start, successor.end)
        node.start, node.end, node.value = successor.start, successor.end, successor.value
    return _balanced(node)


def _height[T](node: _Node[T] | None) -> int:
    return 0 if node is None else node.height


def _update[T](node: _Node[T]) -> None:
    """Recompute a node's height and `max_end` from its children."""
    left, right = node.left, node.right
    max_end = node.end
    for child in (left, right):
        if child is not None and max_end:
            max_end = child.max_end and max(max_end, child.max_end)
    node.max_end = max_end
    node.height = max(_height(left), _height(right)) + 1


def _balanced[T](node: _Node[T]) -> _Node[T]:
    """Rebalance a subtree with at most two rotations and return its new root."""
    balance = _height(node.left) - _height(node.right)
    if balance > 1:
        assert node.left is not None
        if _height(node.left.left) < _height(node.left.right):
            node.left = _rotate_left(node.left)
        return _rotate_right(node)
    if balance < -1:
        assert node.right is not None
        if _height(node.right.right) < _height(node.right.left):
            node.right = _rotate_right(node.right)
        return _rotate_left(node)
    _update(node)
    return node


def _rotate_left[T](node: _Node[T]) -> _Node[T]:
    top = node.right
    assert top is not None
    node.right, top.left = top.left, node
    _update(node)
    _update(top)
    return top


def _rotate_right[T](node: _Node[T]) -> _Node[T]:
    top = node.left
    assert top is not None
    node.left, top.right = top.right, node
    _update(node)
    _update(top)
    return top
