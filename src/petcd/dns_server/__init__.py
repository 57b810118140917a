"""The authoritative DNS server of `petcd dns`, which serves records from keys.

```
records     converts registered services and SkyDNS JSON values to records
zones       parses domain names and networks as zones
directory   indexes the records by name
answers     resolves a query to records, NXDOMAIN or REFUSED
replies     parses queries, and encodes and caches responses
mirror      watches the keys and tracks cluster outages
listeners   UDP and TCP
service     connects the mirror to the listeners
```

The first five modules do no I/O. The server is not recursive: it refuses names outside its zones,
and leaves it to the client's resolver to follow a CNAME that points outside them.

Sources: RFC 1035, 2308, 2782, 6891 and 7766; the SkyDNS key layout, as CoreDNS reads it.
"""
