"""Generates incidents on real processes, and judges what `petcd doctor` says about them.

site         three hosts, each with a disk, a configuration file and a supervisor
kinds        the faults, and the findings that count as naming each fault
follower     an operator who knows only what `petcd doctor -w json` prints
trial        draws an incident from a seed, runs it, and checks the result

The judge uses petcd only through its command lines, and shares no code with the health model.
"""
