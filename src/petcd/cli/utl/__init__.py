"""The commands of etcdutl, which works offline on data directories and snapshot files."""
