"""Members on real sockets that bootstrap a cluster with --initial-root-password-file."""

import asyncio
import json
import shutil
import threading
from contextlib import closing

import pytest

import petcd
from petcd.embedded.errors import ServerError
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.offline.restore import RestoreRejected, restore
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.opening import DataUnusable
from petcd.storage.backup.hook import run_command
from testkit.polling import wait_until
from tests.integration.server.start import test_starting_members as starting
from tests.integration.server.start.test_starting_members import PAIR, TIMEOUT_S, expecting

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
machines = starting.machines

PASSWORD = "s3cret-1"
WARNING = "authentication is disabled, so every client has full access"


@pytest.fixture
def secure(tmp_path):
    """Return a function that returns the flags for a password."""

    def flags(password=PASSWORD):
        path = tmp_path / f"{password[-1]}.password"
        path.write_text(password + "\n")
        logs = (f"--log-outputs={tmp_path}/log", "--log-level=debug")
        return f"--initial-root-password-file={path}", "--bcrypt-cost=4", *logs

    return flags


def root(machine):
    return petcd.Client(machine.url, user="root", password=PASSWORD, timeout=TIMEOUT_S)


def logs_in(machine, password=PASSWORD):
    def outcome():
        body = json.dumps({"name": "root", "password": password})
        text = machine.http("/v3/auth/authenticate", body)[1]
        return text if "token" in text or "authentication" in text else ""

    return "token" in wait_until(outcome)


def is_closed(machine):
    return "user name is empty" in machine.http("/v3/kv/range", PAIR)[1]


def bootstrap_only(machine, *flags):
    config, log = (
        load_config([*machine.flags, *flags], {}),
        Logger(level="error", style="json", outputs=()),
    )
    asyncio.run(DataOnDisk(config, log).bootstrap_only())


def static(members):
    return "--initial-cluster=" + ",".join(f"{m.directory.name}={m.peer}" for m in members)


def test_requests_that_arrive_during_the_bootstrap_need_credentials(machines, secure, tmp_path):
    a, b, c = members = machines("abc")
    flags = (*expecting(members), *secure())
    a.start(*flags)
    b.start(*flags)
    c.start(*expecting(members))
    a.waits("c must have an initial root password")
    starting.assert_alive_but_not_ready(a)
    early = [a.send("/v3/kv/put", PAIR), a.send("/v3/kv/range", PAIR)]
    early += [a.send("/v3/keys/k"), a.send("/v2/keys/k"), a.send("/v2/keys/k", "value=v")]
    c.stop().start(*flags)
    for connection in early:
        with closing(connection):
            response = connection.getresponse()
            assert response.status == 401 or b"user name is empty" in response.read()
    assert all(is_closed(each.ready()) and logs_in(each) for each in members)
    wait_until(lambda: {a.http(path)[0] for path in ("/livez", "/readyz", "/health")} == {200})

    shutil.rmtree(c.stop().directory)
    with pytest.raises(ConfigError, match="root's current password"):
        c.start(*expecting(members), *secure("s3cret-2")).run.result(TIMEOUT_S)
    assert is_closed(c.start(*flags).ready()) and logs_in(c)
    for member in members:
        member.stop()
    files = [path for path in tmp_path.rglob("*") if path.is_file() and path.suffix != ".password"]
    assert not [path for path in files if b"s3cret" in path.read_bytes()]


def test_static_members_agree_on_one_password_and_a_member_without_one_is_never_open(
    machines, secure
):
    a, b, c = members = machines("abc")
    a.start(static(members), *secure())
    b.start(static(members), *secure("s3cret-2"))
    found = [[logs_in(m.ready(), each) for each in (PASSWORD, "s3cret-2")] for m in (a, b)]
    assert found[0] == found[1] and sum(found[0]) == 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("petcd.server.start.survey.BOOTSTRAP_TIMEOUT_S", TIMEOUT_S)
        with pytest.raises(ConfigError, match="bootstrapped with an initial root password"):
            c.start(static(members)).run.result(TIMEOUT_S)
    wait_until(lambda: all("not_decided" not in m.http("/version")[1] for m in (a, b)))
    assert is_closed(c.start(static(members), "--initial-cluster-state=existing").ready())


def test_members_that_were_bootstrapped_differently_are_in_different_clusters(machines, secure):
    a, b = members = machines("ab")
    bootstrap_only(a, static(members), *secure())
    bootstrap_only(b, static(members))
    a.start(*secure())
    b.start()
    assert len({wait_until(lambda m=m: m.state().get("cluster_id")) for m in members}) == 2
    with pytest.raises(DataUnusable, match="bootstrapped without one"):
        b.stop().start(*secure()).run.result(TIMEOUT_S)
    shutil.rmtree(b.directory)
    b.start(static(members), *secure())
    assert all(is_closed(each.ready()) and logs_in(each) for each in members)


def test_bootstrap_only_stores_the_password_of_a_single_member(machines, secure):
    (a,) = machines("a")
    bootstrap_only(a, *secure())
    assert is_closed(a.start().ready()) and logs_in(a)


def test_an_existing_cluster_is_never_changed_and_an_open_one_is_reported(
    machines, secure, tmp_path
):
    a, b, c = machines("abc")
    assert is_closed(a.start(*secure()).ready())
    assert logs_in(a.stop().start(*secure("s3cret-2")).ready())
    with root(a) as client:
        client.users.disable()
    a.stop()
    assert WARNING not in (tmp_path / "log").read_text()

    a.start(*secure()).ready().put()
    with petcd.Client(a.url, timeout=TIMEOUT_S) as client:
        client.maintenance.snapshot(tmp_path / "snapshot")
    with pytest.raises(RestoreRejected, match="authentication disabled"):
        restore(str(tmp_path / "snapshot"), load_config(b.flags, {}), False, needs_auth=True)
    restore(str(tmp_path / "snapshot"), load_config(b.flags, {}), skip_digest=False)
    with pytest.raises(ConfigError, match="the restored data has authentication disabled"):
        b.start(*secure()).run.result(TIMEOUT_S)
    assert b.start(*secure(), "--require-auth=false").ready().has_value()
    assert c.start(f"--join={a.url}", *secure()).ready().has_value()
    wait_until(lambda: (tmp_path / "log").read_text().count(WARNING) == 3)


@pytest.mark.parametrize("name", ["ETCD_ROOT_PASSWORD", "\ufeffETCD_ROOT_PASSWORD"])
def test_a_backup_command_does_not_inherit_the_password(monkeypatch, name):
    monkeypatch.setenv(name, PASSWORD)
    failure = run_command(["printenv", name], timeout_s=TIMEOUT_S, cancelled=threading.Event())
    assert failure and failure.exit_code == 1


def test_a_production_server_takes_the_flag_and_a_test_server_takes_users(machines, tmp_path):
    (a,), path = machines("a"), tmp_path / "password"
    path.write_text(PASSWORD)
    with pytest.raises(ServerError, match="use users="):
        petcd.Server(initial_root_password_file=path)
    urls = {"listen_client_urls": a.url, "listen_peer_urls": a.peer}
    with petcd.Server(data_dir=a.directory, initial_root_password_file=path, **urls):
        assert is_closed(a) and logs_in(a)


def test_no_kind_of_bootstrap_makes_a_placeholder_the_password(machines, secure):
    a, b, c = machines("abc")
    flags = secure("<no value>")
    with pytest.raises(ConfigError, match="placeholder"):
        a.start(*expecting([a]), *flags).run.result(TIMEOUT_S)
    with pytest.raises(ConfigError, match="placeholder"):
        bootstrap_only(b, static([b]), f"--join={b.url}", *flags)
    for member in (b, c):
        bootstrap_only(member, static([b, c]), *secure())
    runs = [member.start(*flags).run for member in (b, c)]
    assert "placeholder" in wait_until(lambda: [x.result().why for x in runs if x.done()])[0]
    assert logs_in(a.start(*expecting([a]), *secure()).ready())
    assert logs_in(a.stop().start(*flags).ready())


@pytest.mark.parametrize("has_password", [False, True])
def test_rate_limits_without_authentication_are_reported(machines, secure, tmp_path, has_password):
    (a,) = machines("a")
    a.start(static([a]), "--user-rate-limits=*=5", *secure()[not has_password :]).ready().stop()
    assert ("--user-rate-limits has no effect" in (tmp_path / "log").read_text()) != has_password
