"""The petcd.Usage service, which `petcd usage`, `petcd top` and the console call.

    storage    the Usage method: keys and bytes by prefix
    top        the Top method: the recent requests and lagging watchers of all members
    metering   connects the gRPC methods and the v2 API to the request sampler
    requests   decodes and authenticates a call to either method

These modules compute the figures, without I/O:

    tally          sums keys and bytes by prefix, in bounded memory
    row_scan       feeds a tally with the rows of a member's database
    range_walk     feeds a tally with Range responses, for servers without the Usage service
    request_keys   finds the key in the beginning of a request
    traffic        groups a member's sampled requests, and merges the reports of all members
"""
