"""Seeded bit flips and zeroed pages in the database: `./dev sim bit-rot`."""
