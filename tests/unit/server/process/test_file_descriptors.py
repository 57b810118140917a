"""Clients may not take the descriptors that a member needs for itself."""

import resource

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.process import file_descriptors
from petcd.server.process.file_descriptors import connections_max, for_clients


def test_some_descriptors_are_kept_for_the_member():
    assert for_clients(1024) == 1024 - 150
    assert for_clients(151) == 1
    assert for_clients(resource.RLIM_INFINITY) > 1 << 16


def test_a_limit_that_leaves_no_descriptor_for_clients_is_rejected():
    with pytest.raises(ConfigError, match=r"file descriptor limit\[150\] of etcd process is too"):
        for_clients(150)


def test_the_soft_limit_is_raised_to_the_hard_limit():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(512, soft), hard))
    try:
        connections_max()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize(("sysctl", "accepted"), [(0, 24_576), (24_576, 24_576), (24_576, 1 << 62)])
def test_an_unlimited_hard_limit_gives_what_the_kernel_allows(monkeypatch, sysctl, accepted):
    """As on macOS, which rejects a soft limit above kern.maxfilesperproc or ignores the excess."""
    limits = [256, resource.RLIM_INFINITY]

    def setrlimit(which, wanted):
        if not 0 <= wanted[0] <= accepted:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda which: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    monkeypatch.setattr(file_descriptors, "_kernel_ceiling", lambda: sysctl)
    assert connections_max() == 24_576 - 150
