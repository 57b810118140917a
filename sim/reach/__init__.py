"""`./dev sim --reach`: the lines and branches of the safety-critical modules that no run reached.

`measurement` runs coverage.py, `places` names what it found independently of line numbers, and
`report` prints each place with its entry in `reasons.toml`.
"""
