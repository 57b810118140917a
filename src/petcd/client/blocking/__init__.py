"""The blocking client, generated from `petcd.client.aio` by `devtools/generators/blocking.py`.

Only `connection`, `io`, `items` and `pool` are handwritten. `etcdctl` imports this package at
startup, so it must not import asyncio, threading or ssl before they are needed.
"""
