"""Takes a member off its host, and deletes the host's secrets. The data is only set aside.

The configuration file is deleted last, so an interrupted retirement can be repeated.
The functions raise ValueError and OSError.
"""

import os
import shutil
from collections.abc import Callable
from dataclasses import replace

from petcd.storage.datadir import INSTALLED, RETIRED_URLS
from petcd.storage.service_links import opened_directory
from petcd.tools.cluster_files import host_files, host_system, installation, rollback, staging
from petcd.tools.cluster_files.folder import CONFIGURATION
from petcd.tools.cluster_files.installation import FILES, InstallError
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.tools.cluster_files.production import ROOT_PASSWORD, SHELL_FILE
from petcd.tools.cluster_files.stamp import STAMP, Stamp
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE, VOLUME_UNIT_PATHS


def retire(name: str, program: str, report: Callable[[str], None]) -> None:
    """Retire the member `name`. `program` is the path of `etcd`."""
    if record := rollback.pending():
        record.restore_files()
    staging.delete_copies()
    if not (found := installation.current()):
        report("no member is installed on this host")
        return
    member, place = found
    if member.config.name != name:
        raise InstallError(f"this host runs the member {member.config.name}, not {name}")
    cluster = LiveCluster(member.config, place)
    if cluster.serving():
        cluster.remove_member(member.config.initial_advertise_peer_urls[0])
    elif member.has_data and host_system.is_running():
        raise InstallError(
            f"cannot tell whether the cluster still needs {name}, because no member serves this "
            "host; if it does not, run `systemctl stop etcd`, and repeat this command"
        )
    host_system.run("systemctl", "disable", "--now", "etcd")
    if stamp := installation.stamp_in(os.path.join(place, INSTALLED)):
        path = os.path.join(rollback.RECORDS_DIR, STAMP)
        host_files.write(path, replace(stamp, description={}).encode())
    _delete_keys(place)
    if member.has_data:
        words = ("utl", "set-aside", f"--data-dir={member.data_dir}", f"--wal-dir={member.wal_dir}")
        petcd = os.path.join(os.path.dirname(program), "petcd")
        report(host_system.run(petcd, *words, owner=host_system.service_owner()))
    _delete_configuration(place)
    report(f"retired {name}, and deleted its keys; delete {member.data_dir} if you do not need it")


def last_stamp() -> Stamp | None:
    """Return the last version in which this host's retired member was part of its cluster."""
    return installation.stamp_in(rollback.RECORDS_DIR)


def check_not_retired(stamp: Stamp | None, token: str) -> None:
    """Refuse files from before the retirement, which would add the member again."""
    last = last_stamp()
    if not last or last.cluster != (stamp.cluster if stamp else token):
        return
    if not stamp or stamp.relation_to(last) != "newer":
        raise InstallError(
            "this copy of the petcd init directory is outdated, because this host's member has "
            "been retired since; use the current directory, and add the host with --member"
        )


def _delete_keys(place: str) -> None:
    for name in (*FILES, ROOT_PASSWORD):
        host_files.delete(os.path.join(place, f"{name}.part"))
        if name != CONFIGURATION:
            host_files.delete(os.path.join(place, name))
    host_files.delete(os.path.join(os.path.dirname(CONFIG_FILE), SHELL_FILE))
    rollback.end()


def _delete_configuration(place: str) -> None:
    """The environment file keeps naming the deleted file, so that the unit cannot start."""
    for path in VOLUME_UNIT_PATHS:
        host_files.delete(path)
    host_system.run("systemctl", "daemon-reload")
    with opened_directory(place) as fd:
        shutil.rmtree(INSTALLED, ignore_errors=True, dir_fd=fd)
    host_files.delete(os.path.join(place, RETIRED_URLS))
    host_files.delete(os.path.join(place, CONFIGURATION))
    if not os.listdir(place):
        os.rmdir(place)
