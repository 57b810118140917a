"""Seeded bit flips and zeroed pages in the database: `python -m sim.bit_rot --help`."""
