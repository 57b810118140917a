"""The petcd.Usage service, which `petcd usage`, `petcd top` and the console call.

    storage    the Usage method: keys and bytes by prefix
    top        the Top method: the recent requests of all members
    metering   connects the gRPC methods and the v2 API to the request sampler
    watchers   finds lagging watchers
    requests   decodes and authenticates a call to either method

`petcd.usage` computes the figures.
"""
