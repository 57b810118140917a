"""`petcd usage`: shows which prefixes and keys fill the database."""

from typing import Final

from petcd.api.usage.range_walk import RangeWalk
from petcd.base.go_text.units import format_size
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.bar import STDOUT, Bar, terminal_columns
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.cli.usage.options import options_of, shared_flags
from petcd.cli.usage.output import json_line, name_cell, per_second, table
from petcd.client import methods
from petcd.client.errors import PermissionDenied, Unimplemented
from petcd.wire.kv import RangeResponse
from petcd.wire.maintenance import StatusRequest, StatusResponse
from petcd.wire.usage import USAGE as USAGE_PATH
from petcd.wire.usage import Stored, UsageRequest, UsageResponse

# Figures that are older than this get a note.
OLD_MS: Final = 2000


def run(session: Session) -> None:
    """Run the command."""
    options, exact = options_of(session), session.flags.boolean("exact")
    request = UsageRequest(
        prefix=options.prefix,
        separator=options.separator,
        depth=options.depth,
        limit=options.limit,
        exact=exact,
    )
    # An exact scan takes longer than the default timeout on a large store.
    timed = "command-timeout" in session.flags.given
    if exact and not timed:
        _status(session)  # fails in time if no member responds
    try:
        found = session.call(
            USAGE_PATH, request, UsageResponse, repeatable=True, timed=timed or not exact
        )
    except Unimplemented:
        found = _from_ranges(session, request, timed)
    notes = notes_of(found, exact)
    if options.is_json:
        session.console.line(json_line(found, notes, is_estimate=bool(_mark(found))))
    else:
        session.console.line("\n".join(report(found, notes, terminal_columns(STDOUT))))


def _status(session: Session) -> StatusResponse:
    try:
        return session.call(methods.STATUS, StatusRequest(), StatusResponse, repeatable=True)
    except PermissionDenied:  # some etcd versions require the root role
        return StatusResponse()


def _from_ranges(session: Session, request: UsageRequest, timed: bool) -> UsageResponse:
    walk, bar = RangeWalk(request), Bar()
    try:
        while walk.wanted is not None:
            walk.received(
                session.call(
                    methods.RANGE, walk.wanted, RangeResponse, repeatable=True, timed=timed
                )
            )
            bar.show(walk.keys_read)
    except PermissionDenied as error:
        advice = "this server counts only ranges that the user may read: pass such a prefix"
        raise CommandError(ERROR, f"{error}; {advice}") from None
    finally:
        bar.close()
    return walk.response(_status(session))


def notes_of(found: UsageResponse, exact: bool) -> list[str]:
    """Return a sentence for each reason why the figures are incomplete or approximate."""
    notes = (
        (
            found.is_live_only,
            "This server is etcd or an older petcd, whose API does not report history or write "
            "rates. Rewrites are counted since each key's creation.",
        ),
        (found.is_restricted, "Only the keys that this user may read are counted."),
        (
            found.scanned_percent < 100,
            f"Estimated from {found.scanned_percent}% of the database, so the lists of keys are "
            "incomplete. Pass --exact to wait for exact figures.",
        ),
        (
            found.age_ms > OLD_MS and not exact,
            f"Measured {found.age_ms // 1000}s ago. Pass --exact to measure again.",
        ),
        (
            found.is_compacting,
            "A compaction ran during the measurement, so the figures are approximate.",
        ),
        (
            found.has_many_prefixes,
            "There are too many prefixes to track them all, so each prefix's figures are lower "
            "bounds. The total is not affected.",
        ),
        (
            found.has_many_keys,
            "Too many keys have history to track them all, so each key's history is a lower bound.",
        ),
    )
    return [text for applies, text in notes if applies]


def _mark(found: UsageResponse) -> str:
    """Return the sign that precedes a sum: "~" for an estimate, and nothing for a count."""
    return "~" if found.scanned_percent < 100 or found.is_compacting else ""


def _marked(mark: str, cells: list[str]) -> list[str]:
    return [cell if cell == "-" else mark + cell for cell in cells]


def report(found: UsageResponse, notes: list[str], columns: int = 0) -> list[str]:
    """Return the lines of the table format, with tables of up to `columns` (0: any width)."""
    total, other, mark = found.total or Stored(), found.other or Stored(), _mark(found)
    lower, upper = (">=", "<=") if found.has_many_prefixes and not mark else (mark, mark)
    rows = [[_prefix_name(each), *_marked(lower, _sums(found, each))] for each in found.prefixes]
    if other.live_bytes or other.history_bytes:
        rows.append(["(other prefixes)", *_marked(upper, _sums(found, other))])
    rows.append(["(total)", *_marked(mark, _sums(found, total))])
    lines = _summary(found, total)
    titles = ("PREFIX", "KEYS", "LIVE", "HISTORY", "OF QUOTA", "WRITES/S")
    lines += table(titles, rows, columns=columns)
    for title, keys in (
        ("LARGEST KEYS", found.largest_keys),
        ("KEYS WITH THE MOST HISTORY", found.history_keys),
        ("MOST REWRITTEN KEYS", found.rewritten_keys),
    ):
        header = (title, "LIVE", "HISTORY", "REWRITES", "WRITES/S")
        lines += table(header, [_key_row(found, each) for each in keys], columns=columns)
    return lines + ([""] if notes else []) + [f"Note: {note}" for note in notes]


def _summary(found: UsageResponse, total: Stored) -> list[str]:
    in_use, mark = found.db_in_use_bytes, _mark(found)
    if not in_use:
        return ["Database: this user may not see the size"]
    quota = f"{_share(in_use, found)} of the {format_size(found.quota_bytes)} quota"
    if found.quota_bytes <= 0:
        quota = "no quota" if found.quota_bytes else "quota not reported"
    parts = [f"{mark}{format_size(total.live_bytes)} live"]
    rest = "overhead"
    if found.is_live_only:
        rest = "history and overhead"
    else:
        parts.append(f"{mark}{format_size(total.history_bytes)} history")
    if total.name or found.is_restricted:
        rest = "other keys and overhead"
    rest_bytes = max(0, in_use - total.live_bytes - total.history_bytes)
    return [
        f"Database: {format_size(in_use)} in use ({quota}), file {format_size(found.db_bytes)}",
        f"Contents: {', '.join(parts)}, {mark}{format_size(rest_bytes)} {rest}",
    ]


def _share(size_bytes: int, found: UsageResponse) -> str:
    return f"{100 * size_bytes / found.quota_bytes:.1f}%" if found.quota_bytes > 0 else "-"


def _prefix_name(stored: Stored) -> str:
    if not stored.name:
        return "(keys without a prefix)"
    return name_cell(stored.name) + (" (direct keys)" if stored.is_direct else "")


def _history(found: UsageResponse, stored: Stored) -> str:
    return "-" if found.is_live_only else format_size(stored.history_bytes)


def _sums(found: UsageResponse, stored: Stored) -> list[str]:
    return [
        f"{stored.keys:,}",
        format_size(stored.live_bytes),
        _history(found, stored),
        _share(stored.live_bytes + stored.history_bytes, found),
        per_second(stored.writes, found.window_ms),
    ]


def _key_row(found: UsageResponse, stored: Stored) -> list[str]:
    live = "-" if stored.keys or stored.is_cut else "deleted"
    is_unknown = found.is_live_only and not stored.old_revisions
    rewrites = "-" if is_unknown else f"{stored.old_revisions:,}"
    past = [_history(found, stored), rewrites, per_second(stored.writes, found.window_ms)]
    is_partial = found.scanned_percent < 100 or found.has_many_keys
    return [
        name_cell(stored.name + b"..." if stored.is_cut else stored.name),
        format_size(stored.live_bytes) if stored.live_bytes else live,
        *_marked(">=" if is_partial else _mark(found), past),
    ]


USAGE = Command(
    "usage [prefix]",
    run,
    """
Shows which prefixes and keys fill the database, largest first.

Live bytes are the current values. History bytes are the old revisions that compaction has not
removed yet. A small database is always counted exactly. If a large one is slow to read, the
figures are estimates, marked "~". Against etcd, the command reads all keys and cannot show
history.""",
    (
        ("% usage", "show the top-level prefixes"),
        ("% usage /registry/", "show the prefixes under /registry/"),
        ("% usage --exact --depth 2 -w json", "print exact figures for two levels as JSON"),
    ),
    (
        *shared_flags(depth=1),
        Flag(
            "exact",
            BOOL,
            False,
            "wait for a new, complete measurement instead of an estimate",
            guard=None,
        ),
    ),
)
