"""A client for etcd's v2 API, which uses HTTP/1.1 and JSON.

```
keys, members, auth    build requests and parse responses
cluster                endpoint selection, retries and timeouts
exchange               one HTTP request and response on one connection
url, errors            URL escaping and exceptions
```

Source: the documented behavior of etcd's own v2 client.
"""
