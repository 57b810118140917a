"""Returns free heap memory to the operating system.

glibc keeps freed memory unless it is at the end of a heap. Source: malloc_trim(3).
"""

from contextlib import suppress


def release_free_memory() -> None:
    """Release the heaps' free pages, or do nothing without glibc. Call this in a worker thread.

    The call releases the GIL, and locks one heap at a time, for about 1 ms per 8 MB that it frees.
    """
    with suppress(ImportError, AttributeError, OSError):
        import ctypes  # Python can be built without ctypes.

        ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))
