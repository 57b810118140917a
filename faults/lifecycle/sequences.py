"""The named and the random sequences of steps, and how one sequence runs."""

import contextlib
import random
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from devtools.packaging.development import previous_deb
from faults.lifecycle import (
    admin,
    disasters,
    failures,
    mistakes,
    operations,
    origins,
    returns,
    verdict,
    without_apply,
)
from faults.lifecycle.site import Layout, Site, Step
from testkit.hosts.image import CommandFailed
from testkit.hosts.production import production_hosts

RANDOM_STEPS = 2
INTERRUPTIONS = 0.1


class Sequence(NamedTuple):
    """The first of the `steps` is from `origins`. With `is_bare`, new machines have no package."""

    layout: Layout
    steps: tuple[Step, ...]
    is_bare: bool = False
    interruptions: float = 0.0
    host_count: int = 4

    def __str__(self) -> str:
        options = [name for name, is_set in self.layout._asdict().items() if is_set]
        return ", ".join(step.__name__ for step in self.steps) + f" ({', '.join(options)})"


_PLAIN, _VOLUMES = Layout(), Layout(has_data_volume=True, has_shared_backup=True)
_ROLLOUTS = (origins.install, operations.retire_host, operations.rotate_ca, operations.upgrade)
NAMED = {
    "operations": Sequence(
        _PLAIN,
        (
            *(origins.install, operations.edit_settings, operations.renew_certificates),
            *(operations.change_setting, operations.rotate_ca, operations.upgrade),
            *(operations.reset_root_password, failures.reboot, operations.connect),
        ),
        is_bare=True,
    ),
    "hosts": Sequence(
        _PLAIN,
        (
            *(origins.install, failures.delete_data, failures.replace_machine, operations.add_host),
            *(operations.retire_host, failures.move_to_another_address),
        ),
    ),
    "disasters": Sequence(
        _PLAIN,
        (
            origins.install,
            disasters.lose_quorum_and_addresses,
            disasters.lose_all_machines_and_addresses,
            disasters.lose_quorum,
        ),
        is_bare=True,
        host_count=6,
    ),
    "interrupted-disasters": Sequence(
        _VOLUMES,
        (
            origins.install,
            mistakes.interrupted_recovery(disasters.lose_quorum),
            mistakes.interrupted_recovery(disasters.lose_all_machines),
        ),
    ),
    "return": Sequence(
        _PLAIN, (origins.install, returns.lost_hosts_return(returns.BEFORE_START)), host_count=5
    ),
    "late-return": Sequence(
        _PLAIN,
        (
            origins.install,
            returns.remove_member_by_hand,
            returns.lost_hosts_return(returns.AFTERWARDS),
        ),
        host_count=5,
    ),
    "by-hand": Sequence(
        _PLAIN,
        (
            *(origins.install, operations.restore, disasters.lose_quorum_and_recover_by_hand),
            disasters.lose_all_machines_and_restore_by_hand,
        ),
    ),
    "unit": Sequence(
        _PLAIN,
        (
            *(origins.install, failures.boot_without_quorum, failures.set_bad_value),
            *(failures.harden_without_backup_directory, failures.hang_up, failures.kill),
        ),
    ),
    "volumes": Sequence(
        _VOLUMES,
        (
            *(origins.install, failures.delay_volumes, failures.harden_without_backup_directory),
            *(failures.lose_data_volume, failures.unlist_volumes, failures.unlist_one_volume),
            disasters.lose_all_machines,
        ),
    ),
    "mistakes": Sequence(
        _PLAIN,
        (
            *(origins.install, mistakes.omit_confirmation, mistakes.set_every_wrong_value),
            *(without_apply.install_while_member_is_down, without_apply.install_in_parallel),
            *(mistakes.retire_wrong_host, mistakes.apply_while_link_is_broken),
            mistakes.add_host_behind_firewall,
        ),
    ),
    "interruptions": Sequence(_PLAIN, tuple(map(mistakes.interrupted, _ROLLOUTS)), is_bare=True),
    "keys": Sequence(
        _PLAIN,
        (
            *(origins.install, operations.edit_settings, operations.rebuild_lost_directory),
            operations.respond_to_stolen_host,
        ),
    ),
    "from-0.7": Sequence(
        _PLAIN,
        (
            *(origins.upgrade_previous_release, mistakes.apply_stale_copy),
            *(failures.replace_machine, operations.retire_host),
        ),
    ),
    "from-tls": Sequence(
        _PLAIN,
        (
            *(
                origins.add_production_setup,
                operations.renew_certificates,
                failures.replace_machine,
            ),
            *(failures.cut_power, operations.add_host, operations.rotate_ca, operations.restore),
        ),
    ),
    "debian": Sequence(_PLAIN, (origins.replace_debians_etcd, failures.cut_power), is_bare=True),
}
_ANYWHERE = (
    *(operations.change_setting, operations.edit_settings, operations.renew_certificates),
    *(operations.rotate_ca, operations.add_host, operations.retire_host, operations.upgrade),
    *(operations.restore, operations.reset_root_password, failures.delete_data),
    *(failures.replace_machine, failures.move_to_another_address, disasters.lose_quorum),
    disasters.lose_quorum_and_recover_by_hand,
    *(failures.boot_without_quorum, failures.set_bad_value),
    *(failures.harden_without_backup_directory, without_apply.install_while_member_is_down),
)
_MISTAKES = (
    *(mistakes.apply_at_once, mistakes.apply_stale_copy, mistakes.apply_during_rollout),
    *(mistakes.set_wrong_value, mistakes.lose_file, mistakes.apply_while_host_is_down),
    mistakes.interrupt_change,
)
_ON_DATA_VOLUME = (failures.lose_data_volume, failures.delay_volumes, failures.unlist_volumes)
_BETWEEN = (failures.reboot, failures.kill, failures.cut_power)


def draw(seed: int) -> Sequence:
    """Returns a mistake and random steps, each followed by a reboot, a kill or a power cut.

    Consecutive seeds have different mistakes, so that a short range has all of them. Unless the
    hosts share their backup, every second sequence ends with lost hosts that return.
    """
    rng = random.Random(seed)
    layout = Layout(rng.random() < 0.5, rng.random() < 0.5)
    choices: list[Step] = [*_ANYWHERE, *_ON_DATA_VOLUME * layout.has_data_volume]
    choices += [disasters.lose_all_machines] * layout.has_shared_backup
    steps: list[Step] = [origins.install]
    drawn = rng.sample(choices, RANDOM_STEPS)
    drawn.insert(rng.randint(0, RANDOM_STEPS), _MISTAKES[seed % len(_MISTAKES)])
    for step in drawn:
        steps += [step, rng.choice(_BETWEEN)]
    if seed % 2 == 0 and not layout.has_shared_backup:
        steps.append(returns.lost_hosts_return(returns.ANYWHERE))
    return Sequence(layout, tuple(steps), interruptions=INTERRUPTIONS)


@contextlib.contextmanager
def running_site(name: str, sequence: Sequence, deb: Path, logs: Path) -> Iterator[Site]:
    """Boots a sequence's hosts. `logs` gets the transcript, and finally each host's journal."""
    preinstalled = None if sequence.is_bare else deb
    if sequence.steps[0] is origins.upgrade_previous_release:
        preinstalled = previous_deb()
    logs.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(prefix="petcd-lifecycle-") as directory,
        production_hosts(Path(directory), preinstalled, sequence.host_count) as cluster,
        (logs / "transcript").open("w") as transcript,
    ):
        try:
            yield Site(cluster, sequence.layout, deb, random.Random(name), transcript)
        finally:
            for host in (*cluster.hosts.values(), cluster.operator):
                with contextlib.suppress(CommandFailed):
                    journal = host.attempt("journalctl -u etcd -u load").stdout
                    (logs / f"{host.name}.log").write_text(journal)


def run_steps(site: Site, sequence: Sequence) -> list[str]:
    """Runs the steps and stops the load. Returns the problems, up to the first step with any."""
    for step in sequence.steps:
        site.note(f"==== {step.__name__} (CPU time so far: {site.cluster.cpu_s():.0f} s)")
        try:
            step(site)
            site.cluster.wait_until_healthy()
            site.cluster.wait_for_write()
            found = [] if step in _BETWEEN else verdict.cluster_problems(site)
        except (AssertionError, CommandFailed, subprocess.TimeoutExpired) as error:
            found = [str(error)]
        if found:
            return [f"{step.__name__}: {text}" for text in found]
        site.interruptions = sequence.interruptions
    if site.is_production:
        admin.expect_no_change(site)
    site.cluster.stop_load()
    return verdict.problems(site)
