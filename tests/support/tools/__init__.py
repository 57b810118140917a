"""Runs the operator's tools: commands, backups, deployments, doctor and the web console."""
