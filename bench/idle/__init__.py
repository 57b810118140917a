"""`./dev bench idle`: what idle members use, and what a light load writes to the disk."""
