"""Makes a key prefix equal to configuration files, or to an earlier revision of the prefix.

formats    parses one YAML, JSON, TOML or .env file
files      finds the files, and turns their settings into keys
changes    compares the keys with the cluster, and writes the difference in one revision
past       finds the revision that a rollback returns to
"""
