"""The v2 view: etcd's v2 API, a tree of files and directories, on top of the v3 store."""

from petcd.core.member.v2.view import V2View

__all__ = ["V2View"]
