"""Scripts that run on the hosts, with the Python of the installed package. Each stands alone."""
