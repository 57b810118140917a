"""Deterministic simulation and trace replay for testing petcd. This package is not shipped."""
