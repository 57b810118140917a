"""The `table` output format, which supports member lists, endpoints and snapshots."""

from collections.abc import Sequence

from petcd.cli.ctl.output import rows
from petcd.cli.ctl.output.printers import Health, Printer, SnapshotStatus
from petcd.cli.framework.text_table import render
lazy from petcd.wire.cluster import MemberListResponse
lazy from petcd.wire.maintenance import HashKVResponse, StatusResponse


class TablePrinter(Printer):
    """Prints responses as ASCII tables with a header row."""

    name = "table"

    def _table(self, columns: Sequence[str], lines: Sequence[Sequence[str]]) -> None:
        self.console.write(render(columns, lines).encode("utf-8", "surrogateescape"))

    def member_list(self, response: MemberListResponse) -> None:
        self._table(rows.MEMBER_COLUMNS, rows.member_rows(response))

    def endpoint_health(self, found: Sequence[Health]) -> None:
        self._table(rows.HEALTH_COLUMNS, rows.health_rows(found))

    def endpoint_status(self, found: Sequence[tuple[str, StatusResponse]]) -> None:
        if rows.has_newer_member(found):
            self._table(rows.NEWER_STATUS_COLUMNS, rows.newer_status_rows(found))
        else:
            self._table(rows.STATUS_COLUMNS, rows.status_rows(found))

    def endpoint_hashkv(self, found: Sequence[tuple[str, HashKVResponse]]) -> None:
        self._table(rows.HASH_COLUMNS, rows.hash_rows(found))

    def snapshot_hash(self, hash: int, revision: int, compact_revision: int) -> None:
        row = [str(hash), str(revision), str(compact_revision)]
        self._table(("hash", "hash revision", "compact revision"), [row])

    def snapshot_status(self, status: SnapshotStatus) -> None:
        self._table(rows.SNAPSHOT_COLUMNS, [rows.snapshot_row(status)])
