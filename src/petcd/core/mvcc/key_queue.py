"""A FIFO queue of keys that is stored in blocks, so that it can be freed one block at a time."""

from collections import deque

from petcd.base.untracked import untracked

# Freeing a block takes well under a millisecond.
BLOCK_KEYS = 2048


class KeyQueue:
    """A FIFO queue of keys. An entry takes 8 bytes. `size` is the number of keys."""

    __slots__ = ("_blocks", "size")

    def __init__(self) -> None:
        self._blocks: deque[deque[bytes]] = deque()  # No block is empty.
        self.size = 0

    def parts(self) -> list[object]:
        """Return the objects that hold the keys."""
        return list(self._blocks)

    def push(self, key: bytes) -> None:
        """Append a key."""
        blocks = self._blocks
        if not self.size or len(blocks[-1]) == BLOCK_KEYS:
            blocks.append(untracked(deque()))
        blocks[-1].append(key)
        self.size += 1

    def pop(self) -> bytes:
        """Remove and return the first key. The queue must not be empty."""
        block = self._blocks[0]
        key = block.popleft()
        if not block:
            self._blocks.popleft()
        self.size -= 1
        return key
