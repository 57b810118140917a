"""Membership changes, leadership transfers and the cluster version."""
