"""Simulates the client recipes while leaders are killed and clients are paused.

    ./dev sim recipes --seeds 20 --duration-s 60

| Module | Invariant |
| --- | --- |
| `locks` | A guarded write succeeds only if the writer holds the lock at that revision. |
| `elections` | Only the leader's guarded writes succeed. Observers see leaders in order. |
| `jobs` | Every job is completed, and is never delivered again afterwards. |
| `counting` | The total counts every acknowledged add, plus at most those of unknown outcome. |
| `topics` | Subscribers get each acknowledged message once, in one order. A group handles all. |
| `services` | A dead instance leaves every balancer within its TTL plus one second. |

Runs with an even seed test elections, topics and services. Runs with an odd seed test the rest.
`phases` defines the phases of a run, and `state` holds the shared state.
"""
