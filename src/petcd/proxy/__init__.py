"""Proxies between clients and a cluster. They store no key-value data.

    gateway     copies TCP bytes between a client and one endpoint         etcd gateway start
    proxy mode  forwards each HTTP request and gRPC call to a member       etcd --proxy on
    gRPC proxy  forwards gRPC calls, coalesces watches and caches ranges   etcd grpc-proxy start

All three skip an endpoint that has failed and retry it later. None resends a write that a member
may already have processed. The gateway and proxy mode parse only as much of a request as forwarding
requires. `grpc.services` lists the calls that the gRPC proxy handles itself.
"""
