"""Building blocks that know nothing about etcd, and that any other package may import."""
