"""The asyncio client, from which the blocking client is generated.

```
  client, administration   the public API
  recipes/                 locks, elections, queues and other coordination primitives
  watches                  iterators of events, without gaps
  watcher                  one watch stream, reopened whenever it breaks
  leases, renewer          background lease renewal over one stream
  lifecycle                the states and retries of every background object
  channel, credentials     failover, retries and token refresh across endpoints
  pool                     assigns connections to requests                     (handwritten)
  connection               one socket driving the sans-IO HTTP/2 engine        (handwritten)
  io                       clock, randomness, dialing, locks, background jobs  (handwritten)
  items                    syntax that only one of the clients supports        (handwritten)
```

`devtools/generators/blocking.py` generates `../blocking/` from these files. The modules marked as
handwritten are not converted: each has a handwritten counterpart in `../blocking/` that defines the
same names. The other modules use asyncio only through the `Io` class in `io`, so the simulator can
run them with its own `Io`.
"""
