"""The `protobuf` output format: the encoded response, without a trailing newline.

In this format, `lease revoke` reports an error after revoking the lease, and the other lease
commands write only the response header. etcd's etcdctl has both quirks, and programs that parse its
output depend on them.
"""

from petcd.cli.ctl.exits import BAD_FEATURE, CommandError
from petcd.cli.ctl.output.printers import Printer
from petcd.wire.header import ResponseHeader
from petcd.wire.watch import WatchResponse
lazy from petcd.client.watch_session import WatchUpdate
lazy from petcd.wire.codec import Message
lazy from petcd.wire.lease import (
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
)


class ProtobufPrinter(Printer):
    """Writes responses in protobuf encoding."""

    name = "protobuf"

    def message(self, message: Message | None) -> None:
        if message is not None:
            self.console.write(message.encode())

    def watch(self, update: WatchUpdate) -> None:
        self.message(
            WatchResponse(
                header=update.header,
                events=update.events or [],
                compact_revision=update.compact_revision,
                canceled=update.canceled,
            )
        )

    def grant(self, response: LeaseGrantResponse) -> None:
        self.message(response.header)

    def revoke(self, lease_id: int, response: LeaseRevokeResponse) -> None:
        header = response.header or ResponseHeader()
        values = [(row.name, getattr(header, row.name)) for row in header.FIELDS]
        shown = "".join([f"{name}:{value} " for name, value in values if value])
        raise CommandError(
            BAD_FEATURE,
            f"marshal unsupported for type clientv3.LeaseRevokeResponse ({{{shown} {{}} [] 0}})",
        )

    def keep_alive(self, response: LeaseKeepAliveResponse) -> None:
        self.message(response.header)

    def time_to_live(self, response: LeaseTimeToLiveResponse, with_keys: bool) -> None:
        self.message(response.header)

    def leases(self, response: LeaseLeasesResponse) -> None:
        self.message(response.header)
