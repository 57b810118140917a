"""The client for etcd and petcd: connections, failover, watches and leases, over petcd's HTTP/2.

```
  requests/          builds requests and decodes responses (no I/O)
  renewal_session    decides when a lease is renewed and when it is lost (no I/O)
  watch_session      the state machine of a watch stream (no I/O)
  history            detects that a restore has replaced a cluster's history (no I/O)
  aio/               the asyncio client: channel, credentials, connections, recipes
  blocking/          the blocking client, generated from aio/
  dialing            opens sockets for the blocking client; the first endpoint to respond wins
  v2/                the client for the v2 API
```

This file imports nothing, so that a command-line tool loads only the modules it uses. The channel,
which is the layer that does failover and retries, passes requests and responses on as encoded
protobuf bytes (see `petcd.wire`). Below the public API, messages are decoded only for logins and
for streams whose state the client tracks: watches and lease keepalives.
"""
