"""Recipes: coordination primitives built from keys, leases and watches.

```
  methods                        the client methods that create recipes
  lock, election                 mutexes, read-write locks, semaphores, leader election
  singleton                      a task that runs in one process at a time
  lock_queue                     the waiter queue that locks and elections are built on
  ownership                      a held key and its lease; notices the loss of either
  registry, balancer, service    service discovery and load balancing
  cache, cache_contents          a local copy of a key range
  cache_notifier                 calls a cache's change callback
  barrier, double_barrier        barriers
  counter                        an atomic counter
  queue, job, topic, group       job queues and publish/subscribe
  search, job_keys, idle_worker  how a queue finds jobs, counts deliveries and lets workers wait
  claiming, inventory            which job a worker claims; counting, listing and purging jobs
  publisher, message_log         how a topic writes and reads its messages
  batching, key_count            combined writes, and size limits without counting keys
  writer                         idempotent transactions
  background                     the loop of every recipe that has a task or thread
  waiting                        the timeout of a call that waits, and ending the call early
  context                        access to the client, with retries and deadlines
```

Every write that a recipe makes is idempotent. If a response is lost, the recipe retries the write,
and the write still takes effect only once.
"""
