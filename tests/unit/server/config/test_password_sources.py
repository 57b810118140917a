"""The sources of the initial root password."""

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config

FLAG = "--initial-root-password-file"
TEXT, FILE = "ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"
PASSWORD = "s3cret: é"
JOIN = "--join=https://127.0.0.1:1"


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "password"
    path.write_bytes(PASSWORD.encode())
    return path


def rejection(arguments, environment):
    with pytest.raises(ConfigError) as caught:
        load_config(arguments, environment)
    assert "s3cret" not in str(caught.value)
    return str(caught.value)


@pytest.mark.parametrize("has_config_file", [False, True])
def test_every_source_sets_the_password_and_the_join_credentials(file, has_config_file):
    file.with_name("etcd.yaml").write_text("name: a\n")
    more = [f"--config-file={file.with_name('etcd.yaml')}"] * has_config_file
    for arguments, environment in (
        ([f"{FLAG}={file}"], {}),
        ([], {"ETCD_INITIAL_ROOT_PASSWORD_FILE": str(file)}),
        ([], {FILE: str(file), TEXT: ""}),
        ([], {TEXT: PASSWORD + "\n"}),
        ([], {"\ufeff" + TEXT: PASSWORD + "\r"}),
        ([f"{FLAG}={file}"], {TEXT: PASSWORD}),
    ):
        config = load_config([JOIN, *arguments, *more], environment)
        assert config.initial_root_password == config.join.password == PASSWORD
        assert config.join.user == "root" and not config.notes
        assert "s3cret" not in repr(config)


def test_the_configuration_file_can_name_the_password_file(file):
    path = file.with_name("etcd.yaml")
    path.write_text(f"initial-root-password-file: {file}\n")
    assert load_config([f"--config-file={path}"], {}).initial_root_password == PASSWORD


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("ending", ["", "\n", "\r\n", "\n\n"])
def test_the_encoding_and_the_line_ending_are_not_part_of_the_password(file, encoding, ending):
    file.write_bytes((PASSWORD + ending).encode(encoding))
    assert load_config([], {FILE: str(file)}).initial_root_password == PASSWORD


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"", "empty"),
        (b" \n", "empty"),
        (b"root\ns3cret\n", "has 2 lines"),
        (b"s3cret \n", "whitespace"),
        (b"s3cret\x1a", "control character"),
        ("s3cret\u200b".encode(), "invisible character"),
        (b"s3cret\xe9", "not UTF-8"),
        (b"s3cret" * 12 + b"!", "at most 72 bytes"),
    ],
)
def test_an_unusable_password_is_rejected_without_quoting_it(file, content, why):
    file.write_bytes(content)
    assert why in rejection([f"{FLAG}={file}"], {})
    assert why in rejection([], {TEXT: content.decode(errors="surrogateescape")})


def test_unusable_and_conflicting_sources_are_rejected(file):
    assert "No such file" in rejection([], {FILE: f"{file}.missing"})
    assert "Is a directory" in rejection([], {FILE: str(file.parent)})
    assert "is unknown" in rejection([], {"ETCD_INITIAL_ROOT_PASSWORD": PASSWORD})
    assert "set but empty" in rejection([f"{FLAG}="], {})
    assert "different passwords" in rejection([], {FILE: str(file), TEXT: "s3cret2"})
    assert "no client could log in" in rejection(["--auth-token="], {TEXT: PASSWORD})
    self_signed = [JOIN, "--auto-tls", "--peer-auto-tls"]
    self_signed += [f"--{way}-client-urls=https://127.0.0.1:1" for way in ("listen", "advertise")]
    self_signed += ["--listen-peer-urls=https://127.0.0.1:2"]
    assert "cannot be verified" in rejection(self_signed, {TEXT: PASSWORD})


def test_explicit_join_credentials_take_precedence():
    join = load_config([JOIN, "--join-user=ann", "--join-password=x"], {TEXT: PASSWORD}).join
    assert (join.user, join.password) == ("ann", "x")
    join = load_config([JOIN, "--join-cert-file=c", "--join-key-file=k"], {TEXT: PASSWORD}).join
    assert not join.user and not join.password
