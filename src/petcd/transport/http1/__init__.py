"""HTTP/1.1: the server and client roles, and WebSocket frames."""
