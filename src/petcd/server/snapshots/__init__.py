"""Transfers snapshots of the database.

`sender` sends them to lagging members, `receiver` installs the snapshots that the leader sends, and
`downloads` serves them to clients.
"""
