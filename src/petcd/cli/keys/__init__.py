"""The `petcd` subcommands that work on keys: tree, dump, load and diff.

The logic of the commands is in `petcd.tools.keys`.
"""
