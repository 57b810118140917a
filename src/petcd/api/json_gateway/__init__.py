"""etcd's JSON gateway: the v3 API as JSON over HTTP, for clients without gRPC.

    POST /v3/kv/put  {"key":"Zm9v","value":"YmFy"}  ->  {"header":{...,"revision":"2"}}

The gateway sits in front of a router of gRPC methods and does not depend on what they do. It
converts the JSON request to the protobuf message that a gRPC client would send, calls the method's
handler, and converts the response to JSON. Permissions, limits, the audit log, metrics and errors
are therefore the same as for gRPC.

    routes       maps each path to a gRPC method and its message types
    reading      converts JSON to protobuf, using the field tables of `wire`;
                 `stepwise_reading` divides long requests
    writing      converts protobuf to JSON, using the same tables
    calls        unary calls
    streams      streaming calls, as JSON lines or over a WebSocket
    endpoints    dispatches an HTTP request to its route

Behaviour, error messages and status codes match etcd 3.5 unless a module says otherwise.
"""
