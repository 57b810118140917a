"""The certificate authority (CA) behind `petcd init`, built on the `cryptography` package."""
