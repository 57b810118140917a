"""TLS: contexts, certificate checks and the handshakes of accepted sockets."""
