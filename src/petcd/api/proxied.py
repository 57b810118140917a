"""The headers that mark a request as forwarded by a proxy.

The client certificate on a proxied connection belongs to the proxy, so it must not authenticate the
proxy's clients.
"""

from typing import Final

# petcd's proxies and many other proxies add one of these headers to each request that they forward.
# etcd's proxies add none, so their requests are not recognized as forwarded. That is safe, because
# etcd's proxies refuse to start if their client certificate has a common name (CN), so their
# certificate cannot identify a user.
BY_PROXIES: Final = frozenset((b"petcd-proxied", b"x-forwarded-for", b"forwarded", b"via"))
