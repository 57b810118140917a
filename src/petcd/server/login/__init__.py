"""Authentication: verifying passwords, and issuing and verifying tokens.

logins            the facade that the API services use (`api.service_host.Logins`)
passwords         password hashing
password_checks   bcrypt in worker threads, and the cache of verified passwords
fair_queue        round-robin scheduling of password checks
batching          pacing of login bursts, so that other requests are not delayed
failures          backoff after failed logins
tokens            the token providers (--auth-token)
jwt_tokens        the JWT provider
jwt_keys          loading of the JWT keys
guest_access      anonymous clients of the v2 API
empty_passwords   the startup warning about users with an empty password
"""
