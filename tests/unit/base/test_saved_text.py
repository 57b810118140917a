"""Files that users write by hand mean the same however their editor saves them."""

import io
from pathlib import Path

import pytest

from petcd.base.saved_text import UnreadableText, decode, lines, variables
from petcd.cli.ctl.txn import read_block
from petcd.cli.ctl.txn_input import parse_compare, parse_request
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from tests.support.tools.saved_files import every_way

CONFIG = """\
# Knoten für Zürich
name: zürich-1
data-dir: /var/lib/etcd
heartbeat-interval: 200
election-timeout: 2000
client-transport-security:
  client-cert-auth: false
proxy: off
"""
VARIABLES = "ETCD_NAME=zürich-1\nETCD_HEARTBEAT_INTERVAL=200\nETCD_PRE_VOTE=false\n"
TXN = 'val("größe") = "1"\nmod("a") > "0"\n\nput größe 2\n\nget größe\nget a\n\n'


def transaction(data: bytes) -> tuple[list, list, list]:
    source = lines(io.BytesIO(data))
    return (
        read_block(source, parse_compare),
        read_block(source, parse_request),
        read_block(source, parse_request, is_last=True),
    )


@every_way
def test_a_configuration_file_is_read_in_any_saved_form(save, tmp_path: Path) -> None:
    path = tmp_path / "etcd.yml"
    path.write_bytes(save(CONFIG))
    config = load_config(["--config-file", str(path)], {})
    assert (config.name, config.data_dir) == ("zürich-1", "/var/lib/etcd")
    assert (config.heartbeat_ms, config.election_ms, config.proxy.mode) == (200, 2000, "off")
    assert config.notes == ()


@every_way
def test_an_environment_file_is_read_in_any_saved_form(save) -> None:
    text = save(VARIABLES)
    if b"\n" not in text:
        pytest.skip("does not apply: the program that reads the file splits its lines")
    given = dict(line.split("=", 1) for line in text.decode().split("\n") if line)
    config = load_config([], given)
    assert (config.name, config.heartbeat_ms, config.pre_vote) == ("zürich-1", 200, False)


@every_way
def test_transaction_input_is_read_in_any_saved_form(save) -> None:
    wanted = transaction(TXN.encode())
    assert [len(block) for block in wanted] == [2, 1, 2]
    assert [[item.encode() for item in block] for block in transaction(save(TXN))] == [
        [item.encode() for item in block] for block in wanted
    ]


@every_way
def test_json_is_read_in_any_saved_form(save) -> None:
    assert decode(save('{"a": "ü"}\n')).strip() == '{"a": "ü"}'


def test_a_legacy_code_page_is_rejected_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "etcd.yml"
    path.write_bytes(CONFIG.replace("# Knoten für Zürich", "#").encode("cp1252"))
    with pytest.raises(ConfigError) as caught:
        load_config(["--config-file", str(path)], {})
    assert str(caught.value) == f"{path}: line 2 is not UTF-8; save the file as UTF-8"


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_a_wide_encoding_is_rejected_instead_of_changing_a_secret(encoding: str) -> None:
    with pytest.raises(UnreadableText, match="line 1 is not UTF-8; save the file as UTF-8"):
        decode("secret\n".encode(encoding))


@pytest.mark.parametrize("encoding", ["utf-16", "utf-32"])
def test_a_stream_in_a_wide_encoding_is_rejected(encoding: str) -> None:
    with pytest.raises(UnreadableText, match="save the file as UTF-8"):
        next(lines(io.BytesIO("secret\n".encode(encoding))))


def test_values_of_transactions_may_be_any_bytes() -> None:
    assert list(lines(io.BytesIO(b"put a \r\xff\r\n\n"))) == [b"put a \r\xff", b""]


def test_only_a_carriage_return_is_taken_off_a_variable() -> None:
    """A key or a password may end in a blank."""
    assert variables({"\ufeffX_A": "1 \r", "Y": "2"}, "X_") == {"X_A": "1 "}
