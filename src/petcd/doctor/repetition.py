"""Removes repetition from a report: one finding per cause, and each piece of evidence once. No I/O.

Invariants:

* Merging keeps every code, every affected member's name, and the worst severity.
* Causes whose fallback replaces a member's data are never merged. Each needs its own decision.
"""

import re
from collections.abc import Hashable

from petcd.doctor.causes import Group
from petcd.doctor.findings import CRITICAL, Found

_SAME_IF_EQUAL: dict[str, tuple[str, ...]] = {
    "alarm_nospace": (),
    "backup_disk_filling": (),
    "backup_key_mismatch": (),
    "backup_shortened": (),
    "backup_stale": (),
    "backup_verification_failed": (),
    "backup_verification_incomplete": (),
    "disk_nearly_full": ("use", "size"),
    "disk_too_small": (),
    "member_starting": ("reason",),
    "member_waiting": (),
    "offsite_copy_missing": (),
    "offsite_copy_stale": (),
    "quota_nearly_full": (),
    "scrub_overdue": (),
    "security_setting_invalid": ("setting",),
    "slow_disk": (),
    "slow_network": (),
    "slow_syncs": (),
}
"""The parameters that identify a cause. The others are measurements, which vary by member."""
_QUOTATION_CHARACTERS_MIN = 24
"""A shorter text, such as "timed out", is as easy to read as a reference to it."""
_REFERENCE = "as above"


def merge_groups(groups: list[Group]) -> list[Group]:
    """Merge the groups whose causes are one problem on several members. Keeps the order."""
    merged: dict[Hashable, Group] = {}
    for group in groups:
        first = merged.setdefault(_identity(group.cause), group)
        if first is not group:
            first.cause = _combine(first.cause, group.cause)
            first.effects += group.effects
    for group in merged.values():
        effects: dict[Hashable, Found] = {}
        for effect in group.effects:
            key = _identity(effect)
            effects[key] = _combine(effects[key], effect) if key in effects else effect
        group.effects = list(effects.values())
    return list(merged.values())


def _identity(found: Found) -> Hashable:
    """Return a value that is equal for the findings that have one cause."""
    code, params = found.code, found.params
    if code in _SAME_IF_EQUAL:
        return code, found.is_setup, *(params[name] for name in _SAME_IF_EQUAL[code])
    if code in ("certificate_expiring", "certificate_expired"):
        day = params["date"].split()[0]
        return code, params["use"], day, *found.details
    if code == "member_tls_failed":
        return code, _without_url(params["reason"])
    if found.is_condition:
        return code, params["message"], params["advice"], params.get("path"), *found.details
    return found


def _without_url(error: str) -> str:
    return re.sub(r"^\w+://\S+: ", "", error)


def _combine(kept: Found, other: Found) -> Found:
    """Return the more severe finding, with the members of both."""
    if other.severity == CRITICAL and kept.severity != CRITICAL:
        kept, other = other, kept
    named = dict.fromkeys([*kept.also, *_names_in_text(other), *other.also])
    kept.also = [name for name in named if name not in _names_in_text(kept)]
    kept.about = list(dict.fromkeys([*kept.about, *other.about]))
    return kept


def _names_in_text(found: Found) -> list[str]:
    return [found.params[name] for name in ("member", "peer") if name in found.params]


def remove_repeated_evidence(groups: list[Group]) -> None:
    """Keep only the first appearance of each piece of evidence in a group."""
    for group in groups:
        shown: list[str] = []
        for found in group.findings:
            if reason := found.params.get("reason"):
                found.params["reason"] = _without_quotations(reason, shown)
                shown += [reason, _without_url(reason)]
            details, found.details = found.details, []
            for text in details:
                if not any(text in earlier for earlier in shown):
                    found.details.append(_without_quotations(text, shown))
                    shown.append(text)
            if found.is_condition and found.details != details:
                found.add_details(*_peer_references(found))


def _peer_references(found: Found) -> list[str]:
    """Only the evidence of a condition names the peer. Without it, the reporter seems at fault."""
    reporters = [*_names_in_text(found), *found.also]
    return [f"peer {each.name}, {_REFERENCE}" for each in found.about if each.name not in reporters]


def _without_quotations(text: str, shown: list[str]) -> str:
    for earlier in shown:
        if len(earlier) >= _QUOTATION_CHARACTERS_MIN:
            text = text.replace(earlier, _REFERENCE)
    return text
