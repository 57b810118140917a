"""Maintenance.Downgrade: validates, starts or cancels a downgrade by one minor version.

This module only writes the downgrade record through the Raft log.
`petcd.server.membership.cluster_version` then lowers the cluster version and ends the downgrade.
petcd cannot act as a version older than 3.5, and so rejects such a target.

Source: etcd 3.7's etcdserver/version package.
"""

import re

from petcd.api.service_host import Host, read_barrier
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import propose
from petcd.core.cluster.versions import OLDEST, version_text
from petcd.core.member.apply import DOWNGRADE_INFO_SET
from petcd.core.member.errors import (
    DowngradeFormat,
    DowngradeInProgress,
    DowngradeTarget,
    NoDowngrade,
    UnknownMethod,
)
from petcd.transport.http2.call import Call
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest, DowngradeResponse
from petcd.wire.membership import DowngradeInfoSetRequest

_VERSION = re.compile(r"(\d{1,18})\.(\d{1,18})(\.\d+([-+].*)?)?", re.ASCII)


async def downgrade(host: Host, call: Call, request: DowngradeRequest) -> DowngradeResponse:
    """Handle Downgrade. The request is checked against the state after a linearizable read."""
    if request.action == DowngradeAction.CANCEL:
        await _cancel(host, call)
    elif request.action in (DowngradeAction.VALIDATE, DowngradeAction.ENABLE):
        await _start(host, call, request)
    else:
        raise UnknownMethod
    return DowngradeResponse(
        header=header_message(host, host.member.store.revision),
        version=host.member.membership.storage_version.rpartition(".")[0],
    )


async def _start(host: Host, call: Call, request: DowngradeRequest) -> None:
    match = _VERSION.fullmatch(request.version)
    if match is None:
        raise DowngradeFormat
    await read_barrier(host)
    membership, target = host.member.membership, (int(match[1]), int(match[2]))
    major, minor = membership.etcd_version
    if target != (major, minor - 1) or target < OLDEST:
        raise DowngradeTarget
    if membership.downgrade.enabled:
        raise DowngradeInProgress
    if request.action == DowngradeAction.ENABLE:
        record = DowngradeInfoSetRequest(enabled=True, ver=version_text(target))
        await propose(host, call, DOWNGRADE_INFO_SET, record)


async def _cancel(host: Host, call: Call) -> None:
    await read_barrier(host)
    membership = host.member.membership
    if membership.downgrade.enabled:
        record = DowngradeInfoSetRequest(enabled=False)
        await propose(host, call, DOWNGRADE_INFO_SET, record)
    elif membership.etcd_version <= OLDEST:
        raise NoDowngrade  # From 3.6 on, etcd reports success if there is nothing to cancel.
