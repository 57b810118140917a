"""The async client, and the source of the blocking one: everything that waits is written here once.

```
  watches                       iterators of events, without gaps
  watcher                       one stream of watches, opened again whenever it breaks
  leases     renewer            renewal in the background, over one stream
  channel    credentials        several endpoints as one: fail-over, retries, tokens
  pool                          which connection a call gets                       (by hand)
  connection                    one socket under the sans-IO engine                (by hand)
  io                            time, chance, connecting, locks, background work   (by hand)
```

`tools/generate_blocking.py` makes `../blocking/` from these files, all but those marked: they
have twins there with the same names, for the two worlds differ in them.  So nothing else here knows
asyncio, and a simulator can pass its own `Io`.
"""
