"""Re-exports the helpers for key range ends from `petcd.wire.ranges`."""

from petcd.wire.ranges import FROM_KEY, prefix_end

__all__ = ["FROM_KEY", "prefix_end"]
