"""Sends the same requests and commands to petcd and etcd, and compares the results."""
