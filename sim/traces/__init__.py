"""Replays Raft traces: scripts of commands, each followed by its expected output.

    campaign 1                     a command with arguments
    ----
    INFO 1 is starting a new election at term 0     the expected output

Three kinds of script share this format. `interaction` drives a group of nodes and prints their log
lines, messages and Readies. `confchange` computes configuration changes. `quorum` computes commit
indexes and vote results. Commands and output match the tests of etcd's Raft library, so one harness
can replay both its public traces and petcd's.

    python -m sim.traces DIR              run every trace under DIR
    python -m sim.traces --rewrite DIR    write the actual output into the scripts; review the diff
"""
