"""Certificates, and members that require TLS."""
