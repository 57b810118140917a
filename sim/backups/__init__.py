"""Generated histories for continuous backup: `./dev sim backups`.

    model      clusters that remember every state
    writers    the production writers, driven without threads on a virtual clock
    history    generates one history with its disturbances
    checks     compares restores and undos with the model

The files are real. `sim.backup` covers the step before: capturing the writes of a real member.
"""
