"""A member's log, and the state that it reports while it starts."""
