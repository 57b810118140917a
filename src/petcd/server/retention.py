"""Runs automatic compaction, and warns before the database reaches its quota.

Every member samples its revision, stores the samples in its database, and merges those of its peers
(`peers.peer_table`). A restarted member, a new member and a new leader therefore all know how
old the history is. `durability.revision_ages` explains why no clock can make it look older.

Only the leader compacts, with an ordinary compaction entry, so members of any version apply the
same compaction. `durability.auto_compaction` has the policy. The retention is the leader's own. An
early compaction also needs every member's consent, so the leader asks them again just before:

* Every member must have the retention `auto`.
* No member may run etcd, whose flags and backups are unknown.
* The smallest quota counts, because any member's alarm stops the whole cluster. The smallest disk
  and the least memory count too, because a member is worth more than old history.
* The backups that read from any member hold their history (see `durability.backup_holds`).

If a member does not respond, its last report counts.

    bucket `meta`, key `petcdAges`: the member's own `MemberReport`; excluded from snapshots

The row is committed with the revisions that it describes. Applying an entry never reads the row.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from random import Random
from typing import Final

from petcd.api.tasks import Promise, Tasks
from petcd.core.member.apply import COMPACTION
from petcd.core.member.meta import AGES, META
from petcd.server.config.flag_values import read_retention
from petcd.server.config.settings import ServerConfig
from petcd.server.durability.auto_compaction import (
    Hold,
    Usage,
    early_revision,
    memory_quota,
    regular_revision,
)
from petcd.server.durability.quota_forecast import QuotaForecast
from petcd.server.durability.revision_ages import RevisionAges, Sample
from petcd.server.observability.log import LogLines
from petcd.server.peers.peer_table import PeerTable, Survey
from petcd.server.runtime import Runtime
from petcd.storage.backend import Backend
from petcd.storage.disk_space import NO_LIMIT
from petcd.storage.memory import MemoryBackend
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest
from petcd.wire.member_report import MemberReport, Section

# These intervals shrink to a tenth of a short retention, but not below `INTERVAL_S_MIN`.
CHECK_S: Final = 1.0
SAVE_S: Final = 5.0
INTERVAL_S_MIN: Final = 0.01
POLL_S: Final = 15.0
# Writes of this share of the quota cause a check at once.
BURST_SHARE: Final = 1 / 32
# The shares of the quota from which a member warns, with a fixed retention and with `auto`.
WARNING_SHARE: Final = 0.5
AUTO_WARNING_SHARE: Final = 0.8
V2_SAMPLES: Final = 256

EARLY: Final = "compacting history early because the database is approaching its quota"
OVERTAKEN: Final = "discarding history that a stalled or disconnected backup may need"
WARNING: Final = "the database is approaching its quota, at which the cluster rejects writes"


class Retention:
    """The automatic compaction of one member. Call `check` every `interval_s` seconds."""

    def __init__(
        self,
        *,
        runtime: Runtime,
        backend: Backend,
        is_installing: Callable[[], bool],
        monotonic_s: Callable[[], float],
        peers: PeerTable,
        tasks: Tasks,
        config: ServerConfig,
        log: LogLines,
    ) -> None:
        """`is_installing` tells whether a snapshot is about to replace the backend's contents."""
        self._runtime = runtime
        self._member = member = runtime.member
        self._backend = backend
        self._is_installing = is_installing
        self._monotonic_s = monotonic_s
        self._peers = peers
        self._tasks = tasks
        self._log = log
        self._mode = config.auto_compaction_mode
        self._kept = read_retention(self._mode, config.auto_compaction_retention)
        self._is_fixed = self._kept is not None
        self._is_enabled = self._kept != 0
        tenth_s = self._kept / 10 if self._kept and self._mode != "revision" else inf
        self.interval_s = max(INTERVAL_S_MIN, min(CHECK_S, tenth_s))
        self._save_s = min(SAVE_S, tenth_s)
        self._skipped_s = 0.0
        self._saved_s = self._now_s()
        self._polled_s = self._compacted_s = -inf
        self._polled_changes = 0
        self._ages = RevisionAges()
        self._forecast: QuotaForecast | None = None
        self._is_deciding = self._is_settling = self._is_stopped = False
        self._wake_bytes = -inf  # the headroom at which the next check is due
        self._compact_revision = max(0, member.store.finished_compact_revision)
        self._settled_bytes = self._v2_bytes = self._v2_rejections = 0
        if self._is_enabled:
            self._load()

    def check(self) -> None:
        """Take a sample, and start whatever is due."""
        now_s, quota_bytes = self._now_s(), self._runtime.quota_bytes
        if quota_bytes > 0:
            self._wake_bytes = self._runtime.headroom_bytes - BURST_SHARE * quota_bytes
            self._warn(now_s)
        if not self._is_enabled or self._is_stopped:
            return
        self._ages.add(now_s, self._member.store.revision)
        self._follow_compaction()
        # An idle member writes its database ever less often.
        if now_s - self._saved_s >= max(self._save_s, self._ages.newest_age_s(now_s) / 8):
            self._save()
        if not self._is_deciding:
            self._tasks.start(self._decide())

    def check_after_burst(self) -> None:
        """Run `check` if much has been written since the last one. Call this after each cycle."""
        if self._runtime.headroom_bytes < self._wake_bytes:
            self._wake_bytes = -inf
            self._tasks.start(self._check_soon())

    def skip(self, span_s: float) -> None:
        """Age the history by `span_s` seconds, and compact it if that is due."""
        self._ages.add(self._now_s(), self._member.store.revision)
        self._skipped_s += span_s
        self.check()

    def stop(self) -> None:
        """Store the samples, and start nothing more."""
        if self._is_enabled and not self._is_stopped:
            self._ages.add(self._now_s(), self._member.store.revision)
            self._save()
        self._is_stopped = True

    def start_forecast(self) -> None:
        """Call this once the member has caught up, so that old entries do not count as growth."""
        self._forecast = QuotaForecast(self._now_s(), self._backend.size_in_use())

    def full_in_s(self) -> int:
        """Return the seconds until this member reaches its quota, or 0 if that is unknown."""
        if self._forecast is None:
            return 0
        used_bytes = self._backend.size_in_use()
        return self._forecast.full_in_s(self._now_s(), used_bytes, self._runtime.quota_bytes)

    def report(self) -> MemberReport:
        """Return what this member knows about its history."""
        runtime, member = self._runtime, self._member
        samples = self._ages.samples(self._now_s())
        return MemberReport(
            member_id=member.id,
            timeline_id=member.timeline_id,
            revisions=[each.revision for each in samples],
            ages_ms=[int(each.age_s * 1000) for each in samples],
            compact_revision=self._compact_revision,
            v2_bytes=self._v2_bytes,
            settled_bytes=self._settled_bytes,
            quota_bytes=self._target_bytes,
            disk_quota_bytes=NO_LIMIT if runtime.disks.has_room else 1,
            configured_quota_bytes=runtime.quota_bytes,
            has_retention=self._is_fixed,
            holds=list(runtime.backup_holds.report(runtime.monotonic_s())),
        )

    def _now_s(self) -> float:
        return self._monotonic_s() + self._skipped_s

    @property
    def _target_bytes(self) -> int:
        """The size below which this member wants compaction to keep the data."""
        runtime, backend = self._runtime, self._backend
        used_bytes, history_bytes = backend.size_in_use(), self._member.store.history_memory_bytes()
        memory_bytes = memory_quota(
            used_bytes,
            history_memory_bytes=history_bytes + used_bytes * isinstance(backend, MemoryBackend),
            free_memory_bytes=runtime.memory.free_bytes,
        )
        quota_bytes = inf if runtime.quota_bytes < 0 else runtime.quota_bytes
        is_full = runtime.disks.has_full_disk
        disk_bytes = used_bytes if is_full else backend.compaction_target(runtime.quota_bytes)
        return int(min(quota_bytes, disk_bytes, memory_bytes))

    @property
    def _is_migrated(self) -> bool:
        return not self._is_fixed and self._member.applier.migration.keeps_etcd_defaults

    @property
    def _may_compact(self) -> bool:
        # A CORRUPT alarm rejects compactions, so each check would only add an entry to the WAL.
        return self._member.is_leader and not self._member.alarms.corrupt

    async def _check_soon(self) -> None:
        await self._tasks.sleep(0)
        self.check()

    # -- the facts ----------------------------------------------------------------------------

    def _load(self) -> None:
        row = self._backend.get(META, AGES)
        if row is not None:
            stored = MemberReport.decode(row)
            self._merge(stored)
            self._compact_revision = min(self._compact_revision, stored.compact_revision)
            self._settled_bytes, self._v2_bytes = stored.settled_bytes, stored.v2_bytes
        elif self._is_migrated:
            self._v2_bytes = self._sample_v2_bytes()

    def _sample_v2_bytes(self) -> int:
        """Estimate the v2 history from its rows.

        The count of written bytes misses what an older release wrote, or what a snapshot brought.
        """
        store, v2 = self._member.store, self._member.applier.v2
        revisions = range(max(1, store.compact_revision) + 1, store.revision + 1)
        # Even steps could coincide with the period of a workload.
        chosen = Random(store.revision).sample(revisions, min(V2_SAMPLES, len(revisions)))
        return sum(map(v2.written_bytes_at, chosen)) * len(revisions) // max(1, len(chosen))

    def _save(self) -> None:
        self._saved_s = now_s = self._now_s()
        self._ages.thin(now_s, self._member.store.compact_revision)
        if self._ages and not self._is_installing():
            self._backend.put(META, AGES, self.report().encode())

    def _merge(self, report: MemberReport) -> None:
        pairs = zip(report.ages_ms, report.revisions, strict=False)
        samples = [Sample(age_ms / 1000, revision) for age_ms, revision in pairs]
        now_s, store = self._now_s(), self._member.store
        self._ages.merge(now_s, samples, store.revision)
        self._ages.thin(now_s, store.compact_revision)

    def _follow_compaction(self) -> None:
        """Update the sizes. After a compaction, wait until the size reflects its deletes."""
        revision, v2 = self._member.store.compact_revision, self._member.applier.v2
        self._v2_bytes += v2.take_written_bytes()
        if len(v2.rejected) > self._v2_rejections and self._is_migrated:
            self._v2_bytes = max(self._v2_bytes, self._sample_v2_bytes())
        self._v2_rejections = len(v2.rejected)
        self._settled_bytes = min(self._settled_bytes, self._backend.size_in_use())
        if revision > self._compact_revision and not self._is_settling:
            self._is_settling = True
            compacted = self._runtime.maintenance.wait_compacted(revision)
            self._tasks.serve(compacted, lambda *_: self._settle(revision), None)

    def _settle(self, revision: int) -> None:
        newest = max(self._member.store.revision, revision)
        # The estimate assumes that the v2 writes are spread evenly over the revisions.
        self._v2_bytes = self._v2_bytes * (newest - revision) // (newest - self._compact_revision)
        self._compact_revision, self._settled_bytes = revision, self._backend.size_in_use()
        self._member.applier.v2.rejected.clear()
        self._is_settling, self._v2_rejections = False, 0
        self._runtime.measure_headroom()
        self._tasks.start(self._check_soon())

    @property
    def _is_poll_due(self) -> bool:
        has_changed = self._member.membership.changes != self._polled_changes
        is_old = self._now_s() - self._polled_s >= POLL_S
        return bool(self._member.leader_id) and (has_changed or is_old)

    async def _poll(self) -> Survey:
        """Ask the other members for their histories."""
        self._polled_s, self._polled_changes = self._now_s(), self._member.membership.changes
        survey = await self._peers.refresh(Section.HISTORY)
        for report in survey.reports.values():
            if report.timeline_id == self._member.timeline_id:
                self._merge(report)
        return survey

    def _usage(self) -> Usage | None:
        """Return the input of an early compaction, or None if none is permitted now."""
        member, runtime = self._member, self._runtime
        quotas, v2_bytes, is_fixed = [self._target_bytes], self._v2_bytes, self._is_fixed
        own_holds = runtime.backup_holds.report(runtime.monotonic_s())
        holds = [Hold(each.revision, each.running_ms > 0) for each in own_holds]
        latest = [self._peers.latest(each, Section.HISTORY) for each in self._peers.petcd_ids()]
        for report, _, received_s in filter(None, latest):
            age_s, is_fixed = self._tasks.now_s() - received_s, is_fixed or report.has_retention
            # Only a running member's disk and memory can run out.
            is_recent = age_s < 2 * POLL_S
            quotas.append(report.quota_bytes if is_recent else report.configured_quota_bytes)
            holds += [Hold(each.revision, each.running_ms > age_s * 1000) for each in report.holds]
            if report.compact_revision == self._compact_revision:
                v2_bytes = max(v2_bytes, report.v2_bytes)
        is_compacting = member.store.compact_revision > self._compact_revision
        is_known = not member.membership.has_started_etcd
        if is_fixed or is_compacting or not is_known or max(quotas) <= 0:
            return None
        return Usage(
            revision=member.store.revision,
            compact_revision=self._compact_revision,
            used_bytes=self._backend.size_in_use(),
            settled_bytes=self._settled_bytes,
            quota_bytes=min(size for size in quotas if size > 0),
            v2_bytes=v2_bytes if self._is_migrated else None,
            holds=holds,
            has_alarm=member.alarms.nospace,
        )

    # -- the actions --------------------------------------------------------------------------

    async def _decide(self) -> None:
        self._is_deciding = True
        if not await self._compact_regularly() and (self._is_early_wanted or self._is_poll_due):
            await self._compact_early(await self._poll())
        self._is_deciding = False

    async def _compact_regularly(self) -> bool:
        now_s, store = self._now_s(), self._member.store
        if not self._may_compact or self._kept is None:
            return False
        revision = regular_revision(
            self._mode,
            self._kept,
            partial(self._ages.reached, now_s),
            revision=store.revision,
            compact_revision=max(0, store.compact_revision),
            idle_s=now_s - self._compacted_s,
        )
        if revision:
            self._log.info("automatic compaction", revision=revision)
            if await self._propose(revision):
                self._compacted_s = now_s
        return revision > 0

    @property
    def _is_early_wanted(self) -> bool:
        # Without the backups' holds, because the reports that contain them may be outdated.
        usage = self._usage()
        return usage is not None and self._early_revision(usage._replace(holds=())) > 0

    async def _compact_early(self, survey: Survey) -> None:
        # A member that has started during the survey has not been asked for its consent.
        if not {*self._peers.petcd_ids()} <= {*survey.reports, *survey.silent}:
            return
        if (usage := self._usage()) is not None and (revision := self._early_revision(usage)):
            now_s = self._now_s()
            ages_s = [each.age_s for each in self._ages.samples(now_s) if each.revision >= revision]
            self._log.info(
                EARLY,
                revision=revision,
                retained=f"{ages_s[0] if ages_s else 0:.0f}s",
                in_use_bytes=usage.used_bytes,
                quota_bytes=usage.quota_bytes,
            )
            if any(usage.compact_revision <= each.revision < revision for each in usage.holds):
                self._log.warn(OVERTAKEN)
            if await self._propose(revision):
                self._follow_compaction()

    def _early_revision(self, usage: Usage) -> int:
        reached = partial(self._ages.reached, self._now_s())
        return early_revision(usage, reached) if self._may_compact else 0

    async def _propose(self, revision: int) -> bool:
        """Return whether the compaction was applied. Otherwise, the next check decides again."""
        request_id, applied = self._runtime.next_request_id(), Promise[object]()
        body, who = CompactionRequest(revision=revision).encode(), self._member.applier.users
        data = internal_request(request_id, COMPACTION, body, *who.as_root())
        self._runtime.propose_own(request_id, data, Promise.resolve, applied)
        return await applied.succeeds()

    def _warn(self, now_s: float) -> None:
        used_bytes, is_kept = self._backend.size_in_use(), self._is_fixed or self._is_migrated
        share = WARNING_SHARE if is_kept else AUTO_WARNING_SHARE
        forecast, quota_bytes = self._forecast, self._runtime.quota_bytes
        if forecast is not None and forecast.observe(now_s, used_bytes, quota_bytes, share):
            remedy = "set a shorter --auto-compaction-retention, " if is_kept else ""
            self._log.warn(
                WARNING,
                full_in=f"{self.full_in_s()}s",
                in_use_bytes=used_bytes,
                quota_bytes=quota_bytes,
                advice=f"{remedy}delete keys, or raise --quota-backend-bytes",
            )
