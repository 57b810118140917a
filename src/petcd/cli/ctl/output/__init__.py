"""The output formats of `etcdctl --write-out`, and its progress bar."""
