"""Reads, sorts and writes keys for `petcd dump`, `load`, `diff` and the undo of a backup."""
