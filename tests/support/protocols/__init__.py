"""Builds and reads the requests and responses of the gRPC, JSON and v2 APIs."""
