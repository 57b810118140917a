"""Finds out what fills a database, and which clients load a member.

    tally          sums keys and bytes by prefix, in bounded memory
    row_scan       feeds a tally with the rows of a member's database
    range_walk     feeds a tally with Range responses, for servers without the Usage service
    request_keys   finds the key in the beginning of a request
    traffic        groups a member's sampled requests, and merges the reports of all members

This package does no I/O. `petcd.api.usage` serves the results, and `petcd.cli.usage` prints them.
"""
