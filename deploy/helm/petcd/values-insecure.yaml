# No TLS and no authentication.
auth:
  enabled: false
tls:
  peer:
    enabled: false
