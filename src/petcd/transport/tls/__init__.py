"""TLS for servers and clients, with the certificate rules of Go's `crypto/x509`, which etcd uses.

| module | job |
| --- | --- |
| `settings` | the settings of one role, named after etcd's flags |
| `contexts` | `ServerTls` and `ClientTls`, which reload renewed files; the entry point |
| `pem_files`, `cipher_suites` | read the files and names in the settings |
| `certificate`, `identity` | a parsed certificate, and the names that it is valid for |
| `lenient_der` | reads certificates that are not in strict DER encoding |
| `verification`, `go_rules` | verify a peer's certificate chain |
| `client_context` | the client side, on Python's `ssl` |
| `server_session`, `record_io` | the server side, on pyOpenSSL |
| `server_socket`, `handshakes`, `source_addresses` | TLS on a listener's accepted sockets |
| `self_check` | finds configurations that will not work, before any peer connects |

`cryptography` and pyOpenSSL are slow to import. `contexts` imports the modules that need these
libraries only when it loads a certificate or opens a connection.
"""
