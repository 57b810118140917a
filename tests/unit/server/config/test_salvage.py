"""What a member still reads of invalid settings, to tell its peers why it exits."""

import os

from petcd.server.config.salvage import salvage_config

SERVICE = {"NOTIFY_SOCKET": "unused"}


def test_the_valid_lines_of_an_invalid_file_are_used(tmp_path):
    (path := tmp_path / "etcd.yaml").write_text("name: m1\nelection-timeout: [\n")
    assert salvage_config([f"--config-file={path}"], SERVICE).name == "m1"


def test_a_named_pipe_without_a_writer_does_not_block_the_exit(tmp_path):
    os.mkfifo(path := tmp_path / "pipe")
    assert salvage_config(["--name=m1", f"--config-file={path}"], SERVICE).name == "m1"
