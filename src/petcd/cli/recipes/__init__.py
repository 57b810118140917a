"""The `petcd` subcommands that are built on the client's recipes: queue, topic and register.

```
queue  topic        one command group each
register            registers services while their health checks pass
worker              processes jobs by running a command or by printing them
cluster             creates the client and validates common arguments
```

`petcd.client.aio.recipes` documents the guarantees and key layout of queues and topics.
"""
