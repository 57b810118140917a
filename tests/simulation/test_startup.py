"""The startup suite is repeatable, and runs the scenarios in which it has found a bug."""

import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from os import environ
from pathlib import Path
from random import Random

from petcd.server.start.late_volume import VOLUME_WAIT_S
from sim.loop import Schedule
from sim.startup.cluster import Cluster
from sim.startup.system import simulated_system
from sim.startup.tcp import Network
from sim.startup.volume import Volume


def test_a_seed_gives_the_same_events_in_every_process():
    code = "from sim.startup.suite import *; print(run_seed(Options(1)).digest)"
    digests = {
        subprocess.check_output(
            [sys.executable, "-c", code],
            cwd=Path(__file__).parents[2],
            env={**environ, "PYTHONHASHSEED": hash_seed},
        )
        for hash_seed in ("1", "2")
    }
    assert len(digests) == 1


def test_a_member_that_lost_its_member_list_finds_a_donor_without_a_quorum(tmp_path):
    network, random = Network(Schedule(), 0.001), Random(1)
    with (
        simulated_system(network.schedule, random),
        closing(Cluster(network, tmp_path, random, size=2, is_static=False)) as cluster,
    ):
        victim, donor = cluster.hosts
        victim.config = replace(victim.config, snapshot_count=4)
        donor.config = replace(donor.config, snapshot_count=1000)
        cluster.converge()
        cluster.write(10)
        cluster.converge()
        victim.stop()
        donor.stop()
        victim.volume.corrupt_header()
        cluster.converge()
        assert cluster.evidence.counts["repairs"] == 1


def test_a_member_in_an_empty_mount_point_replaces_its_id_only_after_the_wait(tmp_path):
    network, random = Network(Schedule(), 0.001), Random(1)
    with (
        simulated_system(network.schedule, random),
        closing(Cluster(network, tmp_path, random, size=3, is_static=False)) as cluster,
    ):
        cluster.converge()
        victim, members = cluster.hosts[0], cluster.evidence.members
        victim.wipe()
        victim.volume = Volume(tmp_path, is_mounted=False)
        victim.start()
        assert not cluster.wait(VOLUME_WAIT_S - 1, lambda: cluster.evidence.members != members)
        cluster.converge()
        assert cluster.evidence.members != members
