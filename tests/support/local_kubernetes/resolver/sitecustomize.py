"""Stands in for cluster DNS in a pod's Python process: $POD_HOSTS has one link per host name."""

import os
import socket

_getaddrinfo = socket.getaddrinfo


def getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
    name = host.decode() if isinstance(host, bytes) else host
    if name and name.endswith(".svc") and not flags & socket.AI_NUMERICHOST:
        try:
            host = os.readlink(os.path.join(os.environ["POD_HOSTS"], name))
        except FileNotFoundError:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known") from None
    return _getaddrinfo(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)


socket.getaddrinfo = getaddrinfo
