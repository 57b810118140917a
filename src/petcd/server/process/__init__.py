"""The member's process: event loop, resource limits, sockets and certificates."""
