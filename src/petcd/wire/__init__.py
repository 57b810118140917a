"""Message classes for etcd's wire and file formats, and their codecs.

``codec`` contains the general table-driven protobuf codec and the ``Message`` base class. Each
group of messages is declared in its own module (``kv``, ``watch``, ``lease``, ``raftpb`` and so
on). ``fast`` contains specialized codecs for the messages on the hot path. This package imports
only ``petcd.base`` and needs no protobuf library at run time.
"""
