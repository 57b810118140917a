"""Runs the examples of the documentation, and takes its screenshots."""
