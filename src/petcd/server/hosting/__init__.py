"""Runs an engine in a real process: its ports, its threads and its platform."""
