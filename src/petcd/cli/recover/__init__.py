"""`petcd recover`: turns a survivor of a permanent quorum loss into a new single-member cluster.

The logic of the commands is in `petcd.tools.recover`.
"""
