"""Maintenance.Downgrade: validates, starts or cancels a downgrade by one minor version.

This module only writes the downgrade record through the Raft log.
`petcd.server.membership.cluster_version` then lowers the cluster version and ends the downgrade.
petcd cannot act as a version older than 3.5, and so rejects such a target.

Source: etcd 3.7's etcdserver/version package.
"""

import re

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.api.v3.proposing import propose_body
from petcd.core.cluster.versions import OLDEST, Minor, version_text
from petcd.core.member.apply import DOWNGRADE_INFO_SET
from petcd.core.member.errors import (
    DowngradeFormat,
    DowngradeInProgress,
    DowngradeTarget,
    NoDowngrade,
    UnknownMethod,
)
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest, DowngradeResponse
from petcd.wire.membership import DowngradeInfoSetRequest

_VERSION = re.compile(r"(\d{1,18})\.(\d{1,18})(\.\d+([-+].*)?)?", re.ASCII)


class DowngradeHandler:
    """Serves the Downgrade method."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def handle(self, call: Call, body: bytes) -> None:
        """Parse the request, and check it against the cluster's state after a linearizable read."""
        try:
            request = DowngradeRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        if request.action == DowngradeAction.CANCEL:
            self._host.read(self._cancel, call)
        elif request.action not in (DowngradeAction.VALIDATE, DowngradeAction.ENABLE):
            call.fail(*status_of(UnknownMethod()))
        elif match := _VERSION.fullmatch(request.version):
            self._host.read(self._start, (call, request.action, (int(match[1]), int(match[2]))))
        else:
            call.fail(*status_of(DowngradeFormat()))

    def _start(self, context: tuple[Call, int, Minor], rejection: object) -> None:
        call, action, target = context
        membership = self._host.member.membership
        major, minor = membership.etcd_version
        if isinstance(rejection, Exception):
            self._respond(call, rejection)
        elif target != (major, minor - 1) or target < OLDEST:
            self._respond(call, DowngradeTarget())
        elif membership.downgrade.enabled:
            self._respond(call, DowngradeInProgress())
        elif action == DowngradeAction.VALIDATE:
            self._respond(call, None)
        else:
            self._propose(call, DowngradeInfoSetRequest(enabled=True, ver=version_text(target)))

    def _cancel(self, call: Call, rejection: object) -> None:
        membership = self._host.member.membership
        if isinstance(rejection, Exception):
            self._respond(call, rejection)
        elif membership.downgrade.enabled:
            self._propose(call, DowngradeInfoSetRequest(enabled=False))
        else:
            # From 3.6 on, etcd reports success if there is nothing to cancel.
            self._respond(call, None if membership.etcd_version > OLDEST else NoDowngrade())

    def _propose(self, call: Call, request: DowngradeInfoSetRequest) -> None:
        propose_body(self._host, call, DOWNGRADE_INFO_SET, request.encode(), self._respond, call)

    def _respond(self, call: Call, outcome: object) -> None:
        if isinstance(outcome, Exception):
            call.fail(*status_of(outcome))
            return
        member = self._host.member
        response = DowngradeResponse(
            header=header_message(self._host, member.store.revision),
            version=member.membership.storage_version.rpartition(".")[0],
        )
        call.reply(response.encode())
