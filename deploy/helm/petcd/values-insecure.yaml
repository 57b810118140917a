# No TLS and no authentication, like a cluster from the manifests of petcd 0.2.0.
auth:
  enabled: false
tls:
  peer:
    enabled: false
