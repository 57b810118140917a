"""The logic of the operator commands. Their flags and output are in `petcd.cli`."""
