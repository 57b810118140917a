"""The multi-version key-value store: revisions, key index, transactions, compaction, hash, watch.

Start with ``store``, which is the package's interface and has an overview of its modules. Then read
``keyspace`` and ``index``. Long operations run in steps, as described in
``petcd.base.steps``.
"""
