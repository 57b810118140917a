"""A member's log, and the data behind `doctor`, `usage` and the console."""
