"""gRPC and HTTP on one port: sans-IO protocol engines, and the asyncio listener that drives them.

An engine is the state machine of one connection. It takes the received bytes and the current time,
and returns the bytes to send. An engine's driver is the code that owns the socket and the timers.

This `__init__` module imports nothing, so that clients start quickly. Import each name from its
module:

| name | module | purpose |
| --- | --- | --- |
| `Method`, `Router`, `UNARY`, `SERVER_STREAM`, ... | `router` | RPCs by path, with counters |
| `Call` | `http2.call` | a server call: `reply`, `fail`, `send`, `finish`, `metadata`, `on_*` |
| `HttpRequest`, `HttpResponder`, `HttpHandler` | `http` | the interface of non-gRPC HTTP handlers |
| `Listener` | `listener` | asyncio sockets: `start`, `stop`, `close`, `flush`, byte counters |
| `TlsSettings`, `ServerTls`, `client_context` | modules of `tls` | certificates and verification |
| `TransportLimits` | `options` | configurable limits; the fixed limits are in `limits` |
| `Http2ClientEngine` | `http2.client` | the sans-IO gRPC client |
| `ClientCall` | `http2.client_call` | a client call |
| status codes, `percent_encode`, ... | `grpc_status` | gRPC status codes and header encodings |
"""
