"""The authoritative DNS server of `petcd dns`, which serves DNS records derived from etcd keys.

```
records     converts registered services and SkyDNS JSON values to records
zones       parses domain names and networks as zones
directory   indexes the records by name
answers     resolves a query to records, NXDOMAIN or REFUSED
ordering    orders the records of each response, to spread the load
encoding    encodes as many records as fit into a response
templates   reuses an encoded response, with a new order of its records
replies     parses queries, caches their answers and builds the responses
mirror      watches the keys and tracks cluster outages
listeners   receives queries over UDP and TCP
service     connects the mirror to the listeners
```

The modules from `records` to `replies` do no I/O. The server is not recursive: it refuses queries
for names outside its zones. If a CNAME points outside these zones, the client's resolver must
follow it.

Sources: RFC 1035, 2308, 2782, 6891 and 7766; the SkyDNS key layout, as CoreDNS reads it.
"""
