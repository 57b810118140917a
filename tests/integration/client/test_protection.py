"""A mistake in a protective argument or variable is an error that names it and shows no secret."""

import inspect
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from petcd.client import environment
from petcd.client.v2.cluster import _redirected
from petcd.client.v2.errors import EndpointFailure
from petcd.client.v2.exchange import Request
from petcd.client.v2.url import Url
from petcd.compat import etcd3
from petcd.embedded.errors import ServerError
from petcd.errors import InvalidArgument, Unauthenticated

SECRET = "hunter2"
PEM = f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n"
SECURE, PLAIN = "https://127.0.0.1:1", "http://127.0.0.1:1"
HARMLESS = None


def each(name: str, *values: object, **others: object) -> list[dict[str, object]]:
    return [{name: value, **others} for value in values]


# For each argument, HARMLESS or the mistakes that can be made with the argument.
CLIENT = {
    "endpoints": each("endpoints", "", " ", [], "HTTPS://h:1", "htps://h:1", [SECURE, "h:1"]),
    "user": [
        *each("user", " ", b"ann", 7, password=SECRET),
        *each("user", "ann", f"ann:{SECRET}"),
        *each("endpoints", "https://ann@h:1", f"https://ann:1,{SECRET}@h:1"),
    ],
    "password": [
        *each("password", "", None, SECRET.encode(), [SECRET], user="ann"),
        *each("password", SECRET, lambda: SECRET),
    ],
    "tls": [
        *each("tls", True, False, "", "ca.pem", {"key": PEM}),
        *each("endpoints", PLAIN, [SECURE, PLAIN], "unix:///s", tls=petcd.Tls()),
        *each("endpoints", f"http://ann:{SECRET}@h:1", tls=petcd.Tls()),
    ],
    "namespace": each("namespace", " ", "\n", None, 7, Path("a")),
    "codec": HARMLESS,
    "timeout": HARMLESS,
}
TLS = {
    "ca": [*each("ca", " ", None, True, PEM, "/no/ca.pem"), *each("ca", "ca.pem", verify=False)],
    "cert": [*each("cert", " ", None, PEM, key="k.pem"), *each("cert", "c.pem")],
    "key": [*each("key", " ", None, PEM, PEM.encode(), cert="c.pem"), *each("key", "k.pem")],
    "server_name": each("server_name", " ", b"name"),
    "verify": each("verify", None, 0, "", "false", "ca.pem"),
}
ETCD3 = {
    "ca_cert": each("ca_cert", "", " ", True, PEM),
    "cert_key": each("cert_key", "", PEM, None, ca_cert="ca.pem", cert_cert="c.pem"),
    "cert_cert": each("cert_cert", "", PEM, None, ca_cert="ca.pem", cert_key="k.pem"),
    "user": each("user", "", " ", None, b"ann", password=SECRET),
    "password": each("password", "", " ", None, SECRET.encode(), user="ann"),
    "endpoints": [*each("endpoints", "", []), *each("endpoints", PLAIN, ca_cert="ca.pem")],
    **dict.fromkeys(("host", "port", "timeout", "grpc_options"), HARMLESS),
}
SERVER = {
    "tls": [*each("tls", None, "", "false", petcd.Tls()), *each("tls", None, process=True)],
    "users": [
        *each("users", {}, {"root": ""}, {"root": None}, {"Root": SECRET}, f"root:{SECRET}"),
        *each("users", {"root": SECRET, "": SECRET}),
        *each("users", {}, {"root": SECRET}, process=True),
    ],
    # The member's flags, which `settings` holds, are declared with their own guards.
    **dict.fromkeys(("members", "port", "data_dir", "process", "start_timeout"), HARMLESS),
    "settings": HARMLESS,
}
FROM_ENV = {"namespace": CLIENT["namespace"], "codec": HARMLESS, "timeout": HARMLESS}


def with_tls(**arguments: object) -> object:
    tls = petcd.Tls(**arguments)
    assert SECRET not in repr(tls)
    return petcd.Client(SECURE, tls=tls)


# The signature, how to use the arguments, and their table.
CONSTRUCTORS = {
    "Client": (petcd.Client, petcd.Client, CLIENT),
    "AsyncClient": (petcd.AsyncClient, petcd.AsyncClient, CLIENT),
    "Client.from_env": (petcd.Client.from_env, petcd.Client.from_env, FROM_ENV),
    "AsyncClient.from_env": (petcd.AsyncClient.from_env, petcd.AsyncClient.from_env, FROM_ENV),
    "Tls": (petcd.Tls, with_tls, TLS),
    "etcd3.client": (etcd3.client, etcd3.client, ETCD3),
    "Etcd3Client": (etcd3.Etcd3Client, etcd3.Etcd3Client, ETCD3),
    "Server": (petcd.Server, petcd.Server, SERVER),
}


def mistakes() -> Iterator[object]:
    for title, (_, create, table) in CONSTRUCTORS.items():
        for name, cases in table.items():
            for number, arguments in enumerate(cases or ()):
                yield pytest.param(create, name, arguments, id=f"{title}-{name}-{number}")


@pytest.mark.parametrize("title", CONSTRUCTORS)
def test_every_argument_is_classified(title: str) -> None:
    signed, _, table = CONSTRUCTORS[title]
    assert inspect.signature(signed).parameters.keys() == table.keys()


@pytest.mark.parametrize(("create", "name", "arguments"), list(mistakes()))
def test_a_mistake_in_an_argument_is_named(
    create: Callable[..., object], name: str, arguments: dict[str, object]
) -> None:
    with pytest.raises((InvalidArgument, ValueError, ServerError)) as caught:
        create(**arguments)
    assert name.removesuffix("s") in str(caught.value) and SECRET not in repr(caught.value)


# -- environment variables -------------------------------------------------------------------------

# For each variable, values that are wrong together with the other variables that follow them.
VARIABLES = {
    "ENDPOINTS": [(PLAIN, {"INSECURE_TRANSPORT": "false"})],
    "DISCOVERY_SRV": [("example.org", {"DISCOVERY_SRV_NAME": "a"})],
    "USER": [("ann", {}), ("ann:", {}), (f":{SECRET}", {})],
    "PASSWORD": [],
    "CACERT": [
        (PEM, {}),
        ("ca.pem", {"ENDPOINTS": f"{SECURE},{PLAIN}"}),
        ("ca.pem", {"INSECURE_SKIP_TLS_VERIFY": "true"}),
    ],
    "CERT": [("c.pem", {}), ("c.pem", {"KEY": "k.pem", "ENDPOINTS": PLAIN})],
    "KEY": [("k.pem", {}), (PEM, {"CERT": "c.pem"})],
    "INSECURE_TRANSPORT": [("no", {}), ("false", {"ENDPOINTS": PLAIN})],
    "INSECURE_DISCOVERY": [("no", {})],
}


@pytest.mark.parametrize("suffix", environment.PROTECTIVE)
def test_a_mistake_in_a_variable_is_named(suffix: str) -> None:
    name = f"ETCDCTL_{suffix}"
    wrong = [{name: ""}, {name: " \n"}]
    wrong += [{near: SECRET} for near in (name.lower(), f"{name}S", f"{name}_FILE")]
    wrong += [{name.replace("ETCDCTL", "ETCD_CTL"): SECRET}]
    for value, others in VARIABLES[suffix]:
        wrong.append({name: value, **{f"ETCDCTL_{key}": each for key, each in others.items()}})
    for variables in wrong:
        with pytest.raises(InvalidArgument, match=name) as caught:
            environment.client_arguments(variables)
        assert SECRET not in repr(caught.value), variables


def test_the_other_variables_of_etcdctl_are_no_mistake() -> None:
    names = ("API", "DEBUG", "DIAL_TIMEOUT", "WRITE_OUT", "HEX", "KEEPALIVE_TIME", "WATCH_KEY")
    variables = {f"ETCDCTL_{name}": "1" for name in (*names, "CA_FILE", "CACERT")}
    assert environment.client_arguments(variables)["tls"].ca == "1"


@pytest.mark.parametrize(
    "values",
    [
        {"ENDPOINTS": "https://a:1,https://b:1", "CACERT": "ca", "CERT": "cert", "KEY": "key"},
        {"USER": "ann:secret", "COMMAND_TIMEOUT": "3s", "INSECURE_TRANSPORT": "true"},
        {"USER": "ann", "PASSWORD": " secret ", "INSECURE_SKIP_TLS_VERIFY": "true"},
        {"DISCOVERY_SRV": "example.org", "INSECURE_DISCOVERY": "false", "DISCOVERY_SRV_NAME": ""},
    ],
)
def test_an_environment_file_from_windows_gives_the_same_client(values: dict[str, str]) -> None:
    clean = {f"ETCDCTL_{name}": value for name, value in values.items()}
    text = "\ufeff" + "".join(f"{name}={value}\r\n" for name, value in clean.items())
    saved = dict(line.split("=") for line in text.split("\n") if line)
    found, wanted = environment.client_arguments(saved), environment.client_arguments(clean)
    assert repr(found) == repr(wanted)


def test_secure_discovery_finds_only_tls_endpoints() -> None:
    variables = {"ETCDCTL_DISCOVERY_SRV": "example.org", "ETCDCTL_INSECURE_DISCOVERY": "false"}
    assert environment.client_arguments(variables)["tls"] is not None


# -- later calls -----------------------------------------------------------------------------------


def test_none_as_the_server_name_means_that_it_is_omitted() -> None:
    with petcd.Client(SECURE, tls=petcd.Tls(server_name=None)) as client:
        assert client.endpoints == [SECURE]


def test_a_client_with_tls_sends_no_request_to_a_plaintext_endpoint() -> None:
    with (
        petcd.Client(SECURE) as client,
        pytest.raises(InvalidArgument, match="plaintext") as caught,
    ):
        client.maintenance.status(f"http://ann:{SECRET}@127.0.0.1:1")
    assert SECRET not in str(caught.value)


@pytest.mark.parametrize("password", ["", " ", SECRET.encode()])
def test_no_user_gets_a_blank_password(password: object) -> None:
    with petcd.Client(PLAIN, timeout=0.1) as client:
        for call in (client.users.add, client.users.set_password):
            with pytest.raises(InvalidArgument, match="password"):
                call("ann", password)


@pytest.mark.parametrize("password", [str, SECRET.encode, lambda: int(SECRET)])
def test_a_password_function_that_fails_shows_no_secret(password: Callable[[], object]) -> None:
    with petcd.Client(PLAIN, user="ann", password=password, timeout=0.1) as client:
        with pytest.raises(Unauthenticated, match="password function") as caught:
            client.ping()
        assert SECRET not in repr(caught.value)


def test_credentials_are_never_replaced_or_dropped() -> None:
    with petcd.Server(users={"root": SECRET}) as server:
        with pytest.raises(InvalidArgument, match="without a user"):
            server.client(password="another")
        with etcd3.client(endpoints=f"http://root:{SECRET}@127.0.0.1:{server.port}") as client:
            client.put("key", "value")
            assert SECRET not in repr(client) + repr(server) + repr(server._options)


def test_the_v2_client_keeps_tls_and_shows_no_password() -> None:
    url = Url(f"https://ann:{SECRET}@host:1/path")
    assert (url.shown, url.host) == ("https://host:1/path", "host:1")
    with pytest.raises(EndpointFailure, match="plaintext"):
        _redirected(url, Request("GET", "/"), PLAIN)
