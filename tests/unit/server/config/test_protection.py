"""Every protective flag of the server, from every source, with each kind of mistake."""

import functools
from typing import NamedTuple

import pytest

from petcd.embedded.options import as_flags
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.start.config_problems import report_problems
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.framing import FrameWriter
from petcd.storage.wal.log import Wal

PROTECTIVE = [flag for flag in FLAGS.values() if flag.guard is not None]
ROOT = "initial-root-password-file"
SECRET = "Xq7vTm2Lp9"


class Input(NamedTuple):
    arguments: tuple[str, ...] = ()
    variables: dict[str, str] = {}  # noqa: RUF012
    file: str | None = None


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("one", "two"):
        (tmp_path / name).write_text(f"password-{name}\n")
    return tmp_path


def add_data(directory):
    (directory / "default.etcd/member/snap").mkdir(parents=True)
    Wal.create(str(directory / "default.etcd/member/wal"), b"").close()


def load(given):
    if given.file is None:
        return load_config(given.arguments, given.variables)
    with open("etcd.yaml", "w") as file:
        file.write(given.file)
    return load_config(["--config-file=etcd.yaml", *given.arguments], given.variables)


def rejection(given):
    with pytest.raises(ConfigError) as caught:
        load(given)
    return str(caught.value)


def yaml_of(path, value):
    return "\n".join(f"{'  ' * depth}{key}:" for depth, key in enumerate(path)) + f" {value}\n"


def values_of(flag):
    """Return two valid values that differ."""
    if flag.kind is Kind.BOOL:
        return "true", "false"
    if flag.kind is Kind.UINT:
        return "11", "12"
    special = {"tls-min-version": ("TLS1.3", "TLS1.2"), "auth-token": ("jwt,ttl=1m", "simple")}
    return (
        ("a=1", "b=2") if flag.name.endswith("limits") else special.get(flag.name, ("one", "two"))
    )


def misspellings(name):
    return {
        name.replace("-", "_"),
        name.replace("-", ""),
        name.upper(),
        name.title(),
        name.removesuffix("s") if name.endswith("s") else f"{name}s",
        name[:2] + name[3:],
        name[:-2] + name[-1] + name[-2],
        f"{name}-path",
    } - {name}


def mistakes_in(flag):
    one, two = values_of(flag)
    name, variable, path = f"--{flag.name}", flag.variable, flag.yaml_path
    for blank in ("", " ", "\n"):
        yield Input((f"{name}={blank}",))
        yield Input(variables={variable: blank})
    for near in misspellings(flag.name):
        yield Input((f"--{near}={one}",))
        if (spelled := "ETCD_" + near.upper().replace("-", "_")) != variable:
            yield Input(variables={spelled: one})
            yield Input(variables={spelled: one}, file="name: default")
    for spelled in (variable.lower(), f"P{variable}", f" {variable}"):
        yield Input(variables={spelled: one})
    for prefix in ("ECTD_", "ETDC_", "ETC_", "ETCD"):
        yield Input(variables={variable.replace("ETCD_", prefix): one})
    yield Input(("--initial-cluster-token", f"{name}={one}"))
    yield Input((f"--initial-cluster-token=a {name}={one}",))
    yield Input(variables={"ETCD_INITIAL_CLUSTER_TOKEN": f"a\n{variable}={one}"})
    yield Input(file=f"initial-cluster-token: a\n  {flag.name}:{one}")
    if flag.name == "config-file":
        return
    yield Input((f"{name}={one}",), {variable: two})
    yield Input((f"{name}={one}", f"{name}={two}"))
    yield Input((f"{name}={two}",), file=yaml_of(path, one))
    yield Input(variables={variable: two}, file=yaml_of(path, one))
    for blank in ("", "null", "~", '""', '" "', "[]", "{}", "# ${UNSET}"):
        yield Input(file=yaml_of(path, blank))
    for near in misspellings(path[-1]):
        yield Input(file=yaml_of((*path[:-1], near), one))
    for wrong in {(flag.name,), ("security", flag.name), (name,), (variable,)} - {path}:
        yield Input(file=yaml_of(wrong, one))
    yield Input(file=yaml_of(path, one) + yaml_of(path, two))
    yield Input(file=yaml_of(path, one) + yaml_of(path, ""))


def names(text, flag, given):
    """Return whether a message names the flag, or the misspelled flag on the command line."""
    spellings = [flag.name, flag.variable, ".".join(flag.yaml_path)]
    spellings += [word.lstrip("-").partition("=")[0] for word in given.arguments]
    spellings += {"config-file": ["open "], ROOT: ["ETCD_ROOT_PASSWORD"]}.get(flag.name, [])
    return any(each in text for each in spellings)


@pytest.mark.parametrize("flag", PROTECTIVE, ids=lambda flag: flag.name)
def test_a_mistake_stops_a_new_member_or_is_a_warning_for_a_flag_of_etcd(flag):
    for given in mistakes_in(flag):
        try:
            text = "\n".join(load(given).notes)
            assert not flag.guard.is_strict, given
        except ConfigError as error:
            text = str(error)
        assert names(text, flag, given), (given, text)


@pytest.mark.parametrize(
    "flag", [flag for flag in PROTECTIVE if not flag.guard.is_strict], ids=lambda flag: flag.name
)
def test_what_etcd_accepts_for_its_own_flag_starts(flag):
    near = (*flag.yaml_path[:-1], f"{flag.yaml_path[-1]}x")
    for given in (
        Input(variables={flag.variable: ""}),
        Input(variables={f"{flag.variable}X": "one"}),
        Input(file=yaml_of(flag.yaml_path, "")),
        Input(file=yaml_of(near, "one")),
    ):
        assert load(given) == load(Input())


def test_exactly_the_protective_flags_that_etcd_lacks_are_strict():
    for flag in PROTECTIVE:
        assert flag.guard.is_strict == flag.is_petcd_only, flag.name


def test_a_flag_cannot_be_declared_without_a_guard():
    with pytest.raises(TypeError, match="guard"):
        Flag("new", Kind.TEXT, "", "Help.")


JOIN = "--join=http://127.0.0.1:1"
ERRORS = [
    *(
        (ROOT, given)
        for given in (
            Input(file="initial-root-password-file:"),
            Input(file="root-password: a"),
            Input(file="auth:\n  root:\n    password: a"),
            *(
                Input(file=f"{key}: a")
                for key in ("inital-root-passwd", "initial-password-file", "initial-root-file")
            ),
            Input(file="initial-admin-password-file: a"),
            *(
                Input(variables={name: "no"})
                for name in ("ETCD_ROOT_PWD", "ETCD_ROOT_PW", "ECTD_ROOT_PASSWORD")
            ),
            Input(variables={"ETCD_INITIAL_CLUSTER_TOKEN": "a ETCD_ROOT_PASSWORD=b"}),
            Input(variables={"ALLOW_NONE_AUTH": "no"}),
            Input(variables={"ALOW_NONE_AUTHENTICATION": "no"}),
            *(Input(variables={"ALLOW_NONE_AUTHENTICATION": no}) for no in ("no", "", "False")),
        )
    ),
    *(
        ("prefix-keys-limits", Input(file=f"prefix-keys-limits: {text}"))
        for text in (
            *("\n  /a/=2\n  /b/=2", "|\n  a=2\n  b=2", "a=2;b=2", "/a/ /b/=2"),
            *("/a/*=2", "/a/==2", "${TENANT}=2", "'\"/a/\"=2'", "\u200b/a/=2", "a=2 | b=2"),
            *("/a/=2\\n/b/=2", "a=2KB b=2", "a=2\u3001b=2", "'*=2'", "/tenants/*/data/=2"),
        )
    ),
    ("prefix-bytes-limits", Input(file="prefix-bytes: /a/=5")),
    ("prefix-bytes-limits", Input(file="prefix-size-limits: /a/=5")),
    ("user-rate-limits", Input(file="user-rates: ann=5")),
    ("user-rate-limits", Input(("--user-rate-limits=root=5",))),
    ("user-rate-limits", Input(variables={"ETCD_RATE_LIMIT": "ann=5"})),
    ("user-rate-limits", Input(("--proxy=on", "--user-rate-limits=ann=5"))),
    ("backup-key-file", Input(file="backup:\n  key-file: one")),
    ("join-trusted-ca-file", Input((JOIN, "--join-trusted-ca-file=one"))),
    ("cert-file", Input(file="client-transport-security:\n- cert-file: one")),
    ("client-cert-auth", Input(file="client-transport-security:\n  Client-Cert-Auth: true")),
    ("peer-cert-allowed-cn", Input(("--peer-cert-allowed-cn= ,",))),
]


@pytest.mark.parametrize(("setting", "given"), ERRORS)
def test_an_error_stops_only_a_member_without_data_of_petcd(directory, setting, given):
    text = rejection(given)
    add_data(directory)
    assert [(error.setting, error.text) for error in load(given).errors] == [(setting, text)]
    (directory / "default.etcd/member/snap/db").write_bytes(bytes(16) + b"\xed\xda\x0c\xed")
    assert rejection(given) == text


def test_a_member_with_data_keeps_the_values_that_it_ran_with(directory):
    add_data(directory)
    config = load(Input(("--prefix-keys-limits=/a/=2 /b/=2", "--audit-log=a", "--audit-log=")))
    assert (config.prefix_keys_limits, config.audit_log) == ({"/a/=2 /b/": 2}, "")


def test_an_empty_dict_of_limits_is_no_mistake_in_the_embedded_server():
    assert as_flags({"prefix_keys_limits": {}, "audit_log": ""}) == ["--audit-log="]


def service_links(*services):
    suffixes = ("PORT", "SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_CLIENT", "PORT_2379_TCP_ADDR")
    return {f"{service}_{suffix}": "10.0.0.1" for service in services for suffix in suffixes}


@pytest.mark.parametrize(
    "given",
    [
        Input(variables=service_links("ETCD", "PETCD", "ETCD_CONSOLE", "ETCD_AUDIT_LOG")),
        Input(variables={"ETCDCTL_CACERT": "", "PETCD_COMPILE": "0", "MYSQL_ROOT_PASSWORD": ""}),
        Input(variables={"ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_NAME": ""}),
        Input(variables={"ALLOW_NONE_AUTHENTICATION": "no", "ETCD_ROOT_PASSWORD": "a"}),
        Input(variables={"ETCD_ROOT_PASSWORD": "a"}, file="initial-root-password-file:"),
        Input(variables={"ETCD_AUDIT_LOG": "a"}, file="audit-log:"),
        Input(variables={"ETCD_AUDIT_LOG": ""}, file="audit-log: a"),
        Input(("--audit-log=a", "--audit-log=a"), file="audit-log: a\naudit-log: a"),
        Input(("--prefix-keys-limits=/year=2026/=5, my app/=1,app:=2", "--user-rate-limits=*=5")),
        Input(file="prefix-keys-limits:\n- /a/=2\n- /b/=2\nclient-transport-security: {}"),
        Input(file="<<: {audit-log: a}\naudit-log: b"),
        Input(("--backup-dir=a", "--backup-hook=upload --audit-log=b --key-file c")),
        Input(("--data-dir=/etcd console/data", "--name=my console")),
        Input(variables={"ETC_DIR": "a", "ETC_PATH": "a", "SETCD_X": "a"}),
    ],
)
def test_a_correct_configuration_has_no_warning(given):
    assert load(given).notes == ()


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (Input(file="# nothing\n"), "contains no settings"),
        (Input(file="x: &x {audit-log: a}\n<<: *x"), "unknown key"),
        (Input(file="x: &x {y: *x}"), "unknown key"),
        (Input(variables={"ETCD_CONFIG_FILE": "other"}, file="name: a"), "ETCD_CONFIG_FILE"),
        (Input(variables={"ETCD_KEY_PREFIX": "/app"}), "unrecognized"),
        *(
            (Input(variables={f"ETCD_{name}": "7"}), "unrecognized")
            for name in ("BACKUP_KEEP", "BACKUP_KEEP_FILES", "JOIN_PEERS", "PASSWORD", "ROOT")
        ),
        (Input(file="cors:\n  http://a\n  http://b"), "separate the entries with commas"),
        (Input(("--host-whitelist=a,*",)), "allows everything"),
        (Input(("--trusted-ca-file=one",)), "served without TLS"),
        (Input(("--peer-cert-allowed-cn=a",)), "served without TLS"),
        (Input(("--client-cert-auth",)), "every CA of the system"),
        (Input(("--client-crl-file=one",)), "without --trusted-ca-file"),
    ],
)
def test_a_doubtful_configuration_starts_with_a_warning(given, text):
    assert text in "\n".join(load(given).notes)


def inputs_with_secret(flag):
    name, path = f"--{flag.name}", flag.yaml_path
    for value in [
        "@$",
        "%$",
        "`$",
        '"$',
        "'$",
        "*$",
        "!$",
        "{$}",
        "{a:$}",
        "[$",
        "|$",
        "$:~a",
        "$\x01",
        "!!int~$",
        "!!bool~$",
    ]:
        yield Input(file=yaml_of(path, value.replace("$", SECRET).replace("~", " ")))
    for line in (f"{path[-1]}={SECRET}", f"{{{path[-1]}:{SECRET}}}", f"{path[-1]} {SECRET}: a"):
        yield Input(file=line)
    for words in (
        *([name, "a", SECRET], [name, "a", f"-{SECRET}"], [f"{name}=", SECRET]),
        *([f"{name} {SECRET}"], [f"-{name}={SECRET}"], [f"{flag.name}={SECRET}"]),
        *(["--max-wals", f"{name}={SECRET}"], ["--name", name, SECRET]),
    ):
        yield Input(tuple(words))
    for above in ("auto-compaction-retention: 1h", "user-rate-limits: a=5"):
        yield Input(file=f"{above}\n  {flag.name}:{SECRET}")
    yield Input(variables={f"{flag.variable}X": SECRET, f"{flag.variable}: {SECRET}": "a"})


@pytest.mark.parametrize(
    "given",
    [
        *(each for flag in PROTECTIVE if flag.guard.is_secret for each in inputs_with_secret(flag)),
        *(
            Input((f"--join={url}@host:1",))
            for url in (f"root:{SECRET}", f"http://root:{SECRET},a", f"http://root:a {SECRET}/")
        ),
        Input(variables={"ETCD_JOIN": f"root:{SECRET}@host:1"}),
        Input(variables={"ETCD_ROOT_PASSWORD_FILE": SECRET}),
        Input(variables={"ETCD_ROOT_PASSWORD_FILE": f"/{SECRET}"}),
        Input(("--auth-token", "jwt,sign-method=HS256,priv-key=", SECRET)),
        *(
            Input((f"--auth-token={form.replace('$', SECRET)}",))
            for option in ("$", "$==", "ttl=$", "priv-key=a,priv-key=$")
            for form in (option, f"jwt,sign-method=HS256,{option}", f"jwt,sign-method={option}")
        ),
        Input(file=f"password: {{{SECRET}}}"),
        Input(file=f"{{join-password: a,{SECRET}}}"),
        Input(variables={f"ETCD_ROOT_PASSWORD {SECRET}": ""}),
    ],
)
def test_no_message_contains_a_secret(given):
    try:
        text = "\n".join(load(given).notes)
    except ConfigError as error:
        text = str(error)
    assert SECRET not in text


def test_a_syntax_error_names_its_line():
    assert "in line 2;" in rejection(Input(file=f"name: a\njoin-password: @{SECRET}\n"))


class Log:
    def __init__(self):
        self.lines = []

    def __getattr__(self, level):
        return functools.partial(self._add, level)

    def _add(self, level, message, **fields):
        self.lines.append((level, message, fields))


@pytest.mark.parametrize("existing", ["nothing", "encrypted", "unencrypted"])
def test_a_member_with_a_blank_backup_key_continues_only_an_unencrypted_backup(directory, existing):
    add_data(directory)
    (directory / "backup/1a").mkdir(parents=True)
    if existing != "nothing":
        name = "snapshot-000000000001-r1-20260101T000000.000Z-1ax1.backup"
        with open(directory / "backup/1a" / name, "wb") as file:
            FrameWriter(file, Keys("key", (bytes(32),)) if existing == "encrypted" else None)
    log = Log()
    config = report_problems(load(Input(file="backup-dir: backup\nbackup-key-file:")), log)
    assert (config.backup is not None) == (existing == "unencrypted")
    assert log.lines[0][0] == "error" and log.lines[0][2]["setting"] == "--backup-key-file"


def tls_settings(side):
    return {
        f"listen-{side}-urls": "https://127.0.0.1:2390",
        "advertise-client-urls": "https://127.0.0.1:2390",
    }


@pytest.mark.parametrize("is_file", [False, True])
@pytest.mark.parametrize(("side", "prefix"), [("client", ""), ("peer", "peer-")])
def test_the_ca_file_of_etcd_3_3_is_a_protective_setting(directory, side, prefix, is_file):
    def given(ca="ca.pem", **more):
        files = {"cert-file": "one", "key-file": "two", "ca-file": ca, **more}
        if is_file:
            return Input(file=str({**tls_settings(side), f"{side}-transport-security": files}))
        flat = {**tls_settings(side), **{prefix + name: text for name, text in files.items()}}
        return Input(variables={f"ETCD_{k.upper().replace('-', '_')}": v for k, v in flat.items()})

    trusted = FLAGS[f"{prefix}trusted-ca-file"]
    advice = f"use {'.'.join(trusted.yaml_path) if is_file else trusted.variable}"
    assert advice in rejection(given())
    assert rejection(Input((f"--{prefix}ca-file=ca.pem",))).endswith(f"use --{trusted.name}")
    assert not [note for note in load(given(ca="")).notes if "etcd 3.4" in note]
    assert advice in "".join(load(given(**{"trusted-ca-file": "ca.pem"})).notes)
    add_data(directory)
    assert [error.setting for error in load(given()).errors] == [trusted.name]


def test_the_ca_file_of_a_plaintext_port_is_only_a_warning():
    (note,) = load(Input(variables={"ETCD_CA_FILE": "ca.pem"})).notes
    assert note.endswith("use ETCD_TRUSTED_CA_FILE")
    assert "etcd 3.4" not in "".join(load(Input(variables={"ETCD_CA_PATH": "ca.pem"})).notes)


@pytest.mark.parametrize("variable", ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"])
def test_a_placeholder_as_the_root_password_stops_only_a_new_cluster(directory, variable):
    (directory / "${PW}").write_text("${PW}\n")
    variables = {variable: "${PW}"}
    assert "etcdctl user passwd root" in rejection(Input(variables=variables))
    for flag in ("--join=http://a:2379", "--initial-cluster-state=existing"):
        assert load(Input((flag,), variables)).initial_root_password == "${PW}"
    add_data(directory)
    config = load(Input(variables=variables))
    assert config.initial_root_password == "${PW}" and config.errors[0].setting == ROOT


@pytest.mark.parametrize(
    "arguments",
    [
        ("--join=http://a:2379", "--join-user=root", "--join-password=$(PW)"),
        ("--discovery-user=root:${PW}",),
        ("--auth-token=jwt,sign-method=HS256,priv-key=secret",),
    ],
)
def test_a_placeholder_as_another_secret_is_a_warning(directory, arguments):
    (directory / "secret").write_text("<no value>\n")
    assert "looks like a placeholder" in "".join(load(Input(arguments)).notes)
