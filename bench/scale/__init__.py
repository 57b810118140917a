"""`./dev bench scale`: memory, restart, stalls and a new member's catch-up, with a large store."""
