"""Recipes: coordination primitives built from keys, leases and watches.

```
  methods                        the client methods that create recipes
  lock, election                 mutexes, read-write locks, semaphores, leader election
  lock_queue                     the waiter queue that locks and elections are built on
  registry, balancer, service    service discovery and load balancing
  cache                          a local copy of a key range
  barrier, double_barrier        barriers
  counter                        an atomic counter
  queue, topic                   job queues and publish/subscribe
  writer                         idempotent transactions
  context                        access to the client, with retries and deadlines
```

Every write that a recipe makes is idempotent. If a response is lost, the recipe retries the write,
and the write still takes effect only once.
"""
