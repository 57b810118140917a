"""The Raft cycle: proposals, messages, applying entries and linearizable reads."""
