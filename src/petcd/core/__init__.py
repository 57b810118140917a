"""The deterministic state machines of a member. They use no I/O, clock or randomness."""
