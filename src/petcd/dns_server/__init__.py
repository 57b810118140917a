"""`petcd dns`: keys as names, for whatever can ask a name server.

```
records     what a key stands for: services of the registry, and SkyDNS' JSON
zones       domain names and networks as zones
directory   the records by name, and what lies below a name
answers     a question -> records, NXDOMAIN, or nothing where it is not for us
replies     the bytes of a question -> the bytes of the reply
mirror      the keys, followed by a watch, and since when the cluster is away
listeners   UDP and TCP
service     connects the mirror to the listeners
```

The first five are pure: they know no clock, socket or cluster. It asks no other server: names that
lie elsewhere are refused, and those that a record points to are left to whoever asks.

Sources: RFC 1035, 2308, 2782, 6891, 7766; the layout of keys is SkyDNS', as CoreDNS reads it.
"""
