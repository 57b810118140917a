"""Crosses the client's recipes with hazards, for `tests/robustness/test_hazards.py`.

    scenarios.py         how each recipe is used, and its invariant
    faults.py            how the test starts and ends each fault outside the workers
    trials.py            how each hazard is applied to a scenario, and the checks for leaks
    asyncio_runtime.py   tasks, cancellation and Ctrl-C for `petcd.AsyncClient`
    blocking_runtime.py  threads, exceptions in blocking calls and signals for `petcd.Client`
    worker.py            the process that runs one hazard with one kind of client

`scenarios.py` and `trials.py` are written for asyncio. For the blocking client, the worker removes
`async` and `await` from their source.
"""
