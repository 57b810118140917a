"""Scenarios, fake servers and network faults for the Python clients and their recipes."""
