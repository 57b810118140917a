"""Optional limits per tenant: a request rate per user, and stored bytes and keys per prefix.

A member enforces the limits before it proposes a request, so they never affect the Raft log.

    limits    decides whether a request is admitted, and paces rejections
    usage     measures what is stored under a prefix
    gate      applies the limits to the gRPC methods, and so to the JSON gateway
"""
