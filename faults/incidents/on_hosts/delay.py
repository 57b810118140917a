"""Delays this host's packets to some addresses: `delay.py SECONDS ADDRESS ...`.

Not every kernel has netem. The packets are routed into a TUN device, and are sent later from a raw
socket, whose mark exempts them from that route. The route disappears with this process.
"""

import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
import time
from collections import deque

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def main(delay_s: float, addresses: list[str]) -> None:
    device = os.open("/dev/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
    sender = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, 1)
    own = f"10.0.0.{socket.gethostname()[1:]}"
    routes = [f"route add {address} dev delay src {own} table 1" for address in addresses]
    commands = ["link set delay up txqueuelen 5000", *routes, "rule add not fwmark 1 table 1"]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands).encode(), check=True)
    waiting: deque[tuple[float, bytes]] = deque()
    while True:
        timeout_s = max(0.0, waiting[0][0] - time.monotonic()) if waiting else None
        if timeout_s != 0 and select.select([device], [], [], timeout_s)[0]:
            if (packet := os.read(device, 2048))[0] >> 4 == 4:  # The kernel also sends IPv6.
                waiting.append((time.monotonic() + delay_s, packet))
        else:
            _, packet = waiting.popleft()
            sender.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))


if __name__ == "__main__":
    main(float(sys.argv[1]), sys.argv[2:])
