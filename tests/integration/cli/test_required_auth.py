"""A member with a root password, and the container image, start open only on request."""

import shutil
import subprocess
from contextlib import closing, suppress

import pytest

import petcd
from petcd.cli.container import etcd_arguments
from petcd.client.errors import ClientError
from petcd.server.config.settings import load_config
from petcd.server.offline.restore import restore
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.protocols.http_calls import HttpCalls
from tests.support.tools.deployment_files import CMD

pytestmark = [pytest.mark.wheel_only, pytest.mark.timeout(300)]


@pytest.fixture
def member():
    with closing(Server("petcd", "--bcrypt-cost=4")) as member:
        yield member


@pytest.fixture
def password(tmp_path):
    (tmp_path / "password").write_text("s3cret-1")
    return f"--initial-root-password-file={tmp_path}/password"


def rejection(member: Server, *flags: str) -> str:
    done = subprocess.run([*member.command(), *flags], capture_output=True, text=True, timeout=120)
    assert done.returncode and "ETCD_REQUIRE_AUTH=false" in done.stderr, done.stderr
    return done.stderr


def start(member: Server, *flags: str) -> petcd.Client:
    member.flags, own = (*member.flags, *flags), member.flags
    process, member.flags = member.spawn(), own

    def is_ready() -> bool:
        assert process.poll() is None, member.log()
        with suppress(OSError), closing(HttpCalls("127.0.0.1", member.port)) as http:
            return http("GET", "/petcd/state").body.startswith(b'{"state":"ready"')
        return False

    wait_until(is_ready, member.log)
    return petcd.Client(f"127.0.0.1:{member.port}", timeout=60)


def test_a_root_password_does_not_leave_existing_or_restored_data_open(member, password, tmp_path):
    with start(member) as client:
        client.put("k", "hidden")
        client.maintenance.snapshot(tmp_path / "snapshot")
    member.stop()
    assert "its cluster has authentication disabled" in rejection(member, password)

    shutil.rmtree(member.folder / "data")
    restore(str(tmp_path / "snapshot"), load_config(member.command()[3:], {}), skip_digest=False)
    for _ in range(2):
        assert "`etcdctl auth enable`" in rejection(member, password)
    with start(member, password, "--require-auth=false") as client:
        client.users.add("root", "s3cret-1")
        client.users.grant("root", "root")
        client.users.enable()
    member.kill()
    start(member, password).close()
    with petcd.Client(f"127.0.0.1:{member.port}", user="root", password="s3cret-1") as root:
        root.users.disable()
    member.kill()
    with start(member, password) as client:
        assert client.get("k").value == "hidden"


def test_a_rejected_bootstrap_leaves_the_directory_ready_for_a_password(member, password):
    assert "set ETCD_ROOT_PASSWORD" in rejection(member, "--require-auth")
    start(member, "--require-auth", password).close()
    member.stop()
    with start(member, "--require-auth") as client, pytest.raises(ClientError, match="user name"):
        client.get("k")


@pytest.mark.parametrize(
    ("variables", "requires_auth"),
    [
        ({}, True),
        ({"ETCD_ADVERTISE_CLIENT_URLS": "http://m1:2379", "ETCD_LISTEN_CLIENT_URLS": ""}, True),
        ({"ETCD_ROOT_PASSWORD": "s3cret-1", "ALLOW_NONE_AUTHENTICATION": "yes"}, True),
        ({"ALLOW_NONE_AUTHENTICATION": "yes"}, False),
        ({"ETCD_REQUIRE_AUTH": "false"}, False),
        ({"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379"}, False),
    ],
)
def test_the_image_requires_authentication_without_an_explicit_choice(variables, requires_auth):
    assert load_config(etcd_arguments(CMD, variables), variables).require_auth == requires_auth
