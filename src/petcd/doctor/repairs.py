"""The commands that end a condition whose cause the member has identified. No I/O.

`advice` puts them after the commands that only show the problem. They delete nothing, and are
harmless if the cause has ended meanwhile.
"""

import os
from pathlib import PurePath
from shlex import quote
from urllib.parse import urlsplit

from petcd.doctor.findings import Found
from petcd.doctor.situation import Situation
from petcd.doctor.steps import APPLY, LOG, Command, Fallback, Step, in_image, on
from petcd.doctor.survey import Survey, Surveyed

LEAKED_CONNECTIONS_MIN = 30
"""A process with fewer connections to one member is never stopped."""
_DISABLE = Command("systemctl disable --now etcd  # keeps the data")


def give_data_back(survey: Survey, member: Surveyed, denied_path: str) -> list[str]:
    """Return the command for an installed member whose data directory has `denied_path`.

    A member that has exited reports no settings, so a peer's settings show where its data is.
    """
    known = filter(None, (each.settings.get("data-dir") for each in survey.members))
    like_peers = [os.path.join(os.path.dirname(path), f"{member.name}.etcd") for path in known]
    for path in filter(None, (member.settings.get("data-dir"), *like_peers)):
        if survey.is_installed and PurePath(denied_path).is_relative_to(path):
            return [f"chown -R etcd: {quote(path)} && chmod -R u+rwX {quote(path)}"]
    return []


def repair_file(situation: Situation, found: Found) -> list[Step]:
    """Return the steps for `file_unusable`. `petcd apply` restores an installed file."""
    survey, each, path = situation.survey, found.member, found.params.get("path", "")
    steps = on([each], in_image(f"ls -ld {quote(path)}") if path else LOG)
    config_file = each.settings.get("config-file", "")
    if survey.is_installed and path and os.path.dirname(path) == os.path.dirname(config_file):
        return [*steps, Step(APPLY)]
    is_denied = any(one.is_denied and one.path == path for one in each.known.conditions)
    return steps + on([each], *give_data_back(survey, each, path if is_denied else ""))


def repair_backup_directory(situation: Situation, found: Found, member: Surveyed) -> list[str]:
    """Return the commands for a backup directory that is missing or not writable."""
    path = member.settings.get("backup-dir")
    failures = (one for one in member.known.conditions if one.code == "backup_failing")
    if path and situation.survey.is_installed and any(one.is_denied for one in failures):
        return [f"chown -R etcd: {quote(path)} && chmod -R u+rwX {quote(path)}"]
    return ["mount -a"] if found.code == "backup_unavailable" else []


def show_leaking_process(situation: Situation, found: Found) -> list[Step]:
    """Return the steps for `connections_refused`, on the client that has most connections."""
    if not (client := found.params.get("source")):
        return on([found.member], LOG, "systemctl show etcd -p LimitNOFILE")
    count = "grep -o 'users:.*pid=[0-9]*' | sort | uniq -c | sort -n | tail -n 3"
    return [Step(Command(f"{_connections_to(found.member)} | {count}"), client)]


def stop_leaking_process(situation: Situation, found: Found) -> Fallback:
    """Return the fallback for `connections_refused`."""
    if not (client := found.params.get("source")):
        return Fallback()
    largest = "grep -o 'pid=[0-9]*' | sort | uniq -c | sort -n | tail -n 1"
    pid = f"awk '$1 >= {LEAKED_CONNECTIONS_MIN} {{print substr($2, 5)}}'"
    command = f"{_connections_to(found.member)} | {largest} | {pid} | xargs -r kill"
    condition = "If the process with the most connections is no proxy, and may be stopped"
    return Fallback(condition, [Step(Command(command), client)])


def _connections_to(member: Surveyed) -> str:
    return f"ss -Htnp dst {quote(urlsplit(member.client_url).netloc)}"


def stop_older_cluster(situation: Situation, found: Found) -> list[Step]:
    """Stop the side from before the recovery. `petcd apply` then compares the two sides' writes.

    Only the peer CA of `petcd init` shows that the other side is no unrelated cluster.
    """
    survey = situation.survey
    if survey.is_installed and (steps := _stops(survey, found)):
        return [*steps, Step(APPLY)]
    return on(survey.members, LOG)


def stop_confirmed_cluster(situation: Situation, found: Found) -> Fallback:
    """Return the fallback for two clusters that `petcd install` has not set up."""
    if situation.survey.is_installed or not (steps := _stops(situation.survey, found)):
        return Fallback()
    return Fallback("If these members are from before a recovery", steps)


def _stops(survey: Survey, found: Found) -> list[Step]:
    if found.code == "cluster_replaced":
        return on([each for each in survey.members if sources_of(each, found.code)], _DISABLE)
    urls = {url for each in survey.members for url in sources_of(each, found.code)}
    hosts = sorted({url.partition("://")[2].rpartition(":")[0] for url in urls})
    return [Step(_DISABLE, host) for host in hosts]


def sources_of(member: Surveyed, code: str) -> list[str]:
    """Return the addresses that a member's conditions of one kind name."""
    return [one.source for one in member.known.conditions if one.code == code and one.source]
