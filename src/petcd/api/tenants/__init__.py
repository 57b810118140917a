"""Optional limits per tenant: a request rate per user, and stored bytes and keys per prefix.

A member enforces the limits before it proposes a request, so they never affect the Raft log.

    limits      counts requests, filters proposals, and paces rejections
    admission   decides whether one write fits the storage limits
    usage       measures what is stored and reserved under a prefix
    gate        applies the rates to the gRPC methods, and so to the JSON gateway
"""
