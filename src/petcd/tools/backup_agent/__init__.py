"""`petcd backup run`: continuous backup of etcd or petcd through the client API."""
