"""The disaster matrix: runs sequences of disasters on real processes, and compares the outcomes
with those of etcd and of earlier petcd releases.

steps       the steps of a sequence, and the fixed sequences that CI runs
generator   draws a sequence from a seed
hosts       a host's disks, processes and supervisor
site        the hosts of one run, a clock that excludes waits for a CPU, and an HTTP client
clients     writes unique values, and checks which of them are served and stored
trial       performs one sequence in private namespaces, and records the outcome
programs    the servers that can be tested, and the cache of the references' outcomes
verdict     compares an outcome with the outcomes of the references

The matrix uses a server only through its commands and its JSON gateway.
"""
