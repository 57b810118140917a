"""Builds the requests of the Python API and decodes their responses. No I/O and no clock.

```
kv  txn  leases  cluster  maintenance  users  lock_queue   functions that build a `Call`
scan  listing                                              reads that take several requests
watches                                                    watch requests and events
view                                                       namespaces and codecs
call                                                       the `Call` type
```

Namespaces and codecs are applied here, so the code that sends a `Call` need not know about them.
"""
