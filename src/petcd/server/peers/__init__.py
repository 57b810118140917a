"""Communication with the other members."""
