"""`petcd migrate check`: finds what would prevent a migration from etcd."""
