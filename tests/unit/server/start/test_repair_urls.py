"""Where a member without a member list looks for a donor."""

from types import SimpleNamespace

from petcd.server.start.repair import peer_urls_on_join_hosts


def test_the_join_hosts_get_the_own_peer_port_and_lose_their_credentials():
    join = SimpleNamespace(urls=("http://root:secret@a:2379", "https://[::1]:2379", "unix://b:1"))
    config = SimpleNamespace(initial_advertise_peer_urls=("https://own:2380",), join=join)
    assert peer_urls_on_join_hosts(config) == {"https://a:2380", "https://[::1]:2380"}
