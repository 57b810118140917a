"""Stages incidents on the production cluster, and judges what `petcd doctor` says about them.

site         the cluster on real hosts, and a client that tries each member
kinds        the faults, and the findings that count as naming each fault
falsehoods   the statements of a report that the staged faults refute
follower     an operator who knows only what `petcd doctor -w json` prints
trial        runs one incident or one healthy cluster, and checks the result
on_hosts     the scripts that run on the hosts

The judge uses only petcd's commands and public client, and shares no code with the health model.
"""
