"""etcd's v2 API over HTTP.

This package only parses requests and formats responses. `petcd.core.member.v2` implements the tree
of v2 keys and directories.
"""
