"""Flag values that etcd accepts and replaces."""

import pytest

from petcd.server.config.settings import load_config


@pytest.mark.parametrize(
    ("flags", "warning"),
    [
        ("--bcrypt-cost=0", "use default bcrypt cost"),
        ("--bcrypt-cost=32", "use default bcrypt cost"),
        ("--raft-read-timeout=0", "raft-read-timeout increased to minimum value: 5s"),
        ("--raft-write-timeout=1s", "raft-write-timeout increased to minimum value: 5s"),
        ("--snapshot-count=0 --snapshot-catchup-entries=0", ""),
        ("--backend-batch-interval=0 --backend-batch-limit=0", ""),
        ("--max-concurrent-streams=0", ""),
        ("--watch-progress-notify-interval=0 --warning-unary-request-duration=0", ""),
        ("--grpc-keepalive-interval=0", ""),
        ("--grpc-keepalive-interval=1s --grpc-keepalive-timeout=0", ""),
        ("--auto-compaction-mode=", ""),
        ("--distributed-tracing-sampling-rate=-1", ""),
        ("--log-level=INFO", ""),
        ("--log-level=", ""),
    ],
)
def test_these_values_select_the_default(flags: str, warning: str) -> None:
    config = load_config(flags.split(), {})
    assert config == load_config([], {})
    assert [note[: len(warning)] for note in config.notes] == ([warning] if warning else [])


def test_valid_values_are_kept() -> None:
    config = load_config(["--bcrypt-cost=4", "--raft-read-timeout=6s", "--snapshot-count=1"], {})
    assert (config.auth.bcrypt_cost, config.raft_timeouts_s) == (4, (6, 5))
    assert (config.snapshot_count, config.notes) == (1, ())


@pytest.mark.parametrize(("given", "level"), [("WARNING", "warn"), ("dpanic", "panic")])
def test_log_levels_have_all_their_names(given: str, level: str) -> None:
    assert load_config([f"--log-level={given}"], {}).log_level == level


@pytest.mark.parametrize(
    ("flags", "retention", "warnings"),
    [
        ([], "auto", 0),
        (["--auto-compaction-retention=5m"], "300000000000", 1),
        (["--auto-compaction-retention=1000"], "1000", 0),
    ],
)
def test_revision_mode_accepts_any_retention(flags: list[str], retention: str, warnings: int):
    config = load_config(["--auto-compaction-mode=revision", *flags], {})
    assert (config.auto_compaction_retention, len(config.notes)) == (retention, warnings)


def test_an_empty_initial_cluster_does_not_conflict_with_discovery() -> None:
    flags = ["--discovery-srv=example.com"]
    assert load_config(["--initial-cluster=", *flags], {}) == load_config(flags, {})


def test_unknown_and_empty_jwt_options_are_accepted() -> None:
    config = load_config(["--auth-token=jwt,sign-method=RS256,priv-key=a,pub-key=,ttl=,kid=1"], {})
    assert (config.auth.jwt.private_key_file, config.auth.jwt.ttl_s) == ("a", 300)
    assert config.notes == ("unknown JWT options: kid",)
