"""Compares one key-value store and its watch hub with the model, without Raft or a network.

The stores of the `cluster` suite have a dozen keys. This suite has enough keys to cross the size
limits of the index, of reads and of watches. The steps of writes, reads, watches and compactions
interleave at random, and the store is restarted and replaced in between.
"""
