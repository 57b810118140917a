"""Keys as `petcd dns` reads them, without a cluster."""

import json
from functools import partial

from petcd.client.codecs import BYTES
from petcd.client.results import KeyValue
from petcd.tools.dns_server.answers import Answers
from petcd.tools.dns_server.directory import Directory
from petcd.tools.dns_server.mirror import ChangeTracker, Source
from petcd.tools.dns_server.records import name_of, of_service, of_skydns

DOMAIN = name_of("services.petcd.local")
SERVICES = Source("services/", partial(of_service, "services/", DOMAIN, 5))
SKYDNS = Source("/skydns/", partial(of_skydns, "/skydns/"))
ZONES = {DOMAIN: 5, name_of("skydns.local"): 30, name_of("0.0.10.in-addr.arpa"): 30}


def pair(key: str, value: object, lease: int = 0) -> KeyValue:
    raw = value if isinstance(value, bytes) else json.dumps(value).encode()
    return KeyValue((key.encode(), 1, 1, 1, raw, lease), BYTES)


def registered(name: str, address: str, **metadata: object) -> KeyValue:
    value = {"Op": 0, "Addr": address, "Metadata": metadata or None}
    return pair(f"services/{name}/{address.replace('/', '%2F')}", value)


def skydns(**values: object) -> list[KeyValue]:
    """Keys with `_` for `/`, below the zone skydns.local."""
    return [pair(f"/skydns/local/skydns/{k.replace('_', '/')}", v) for k, v in values.items()]


def answers_of(pairs: list[KeyValue]) -> Answers:
    directory, told = Directory(), []
    for source in (SERVICES, SKYDNS):
        own = [each for each in pairs if each.key.startswith(source.prefix)]
        directory.change(ChangeTracker(source, told.append).changes(own), 7)
    assert not any(line.startswith("skipping") for line in told)
    return Answers(directory, ZONES, DOMAIN)
