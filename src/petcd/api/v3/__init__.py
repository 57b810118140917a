"""The gRPC services of the v3 API, one module per service, and their supporting modules."""
