"""The `petcd backup` commands."""
