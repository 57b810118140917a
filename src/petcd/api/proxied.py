"""The headers that mark a request as forwarded by a proxy.

The client certificate on a proxied connection belongs to the proxy, so it must not authenticate the
proxy's clients.
"""

from typing import Final

# petcd's proxies and many other proxies add one of these headers. etcd's proxies add none, but they
# refuse to start with a certificate that has a CN.
BY_PROXIES: Final = frozenset((b"petcd-proxied", b"x-forwarded-for", b"forwarded", b"via"))
