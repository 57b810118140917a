"""HTTP/2 with gRPC on top: sans-IO engines for the server and client roles."""
