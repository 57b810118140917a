"""`petcd config render` makes the same files from etcd and from petcd, and follows them."""

import io
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from testkit.polling import wait_until
from tests.support.comparison.etcdctl_runs import StartServer
from tests.support.tools.confd_site import Site

pytestmark = pytest.mark.real_etcd

KEYS = {
    "/shop/name": "checkout",
    "/shop/servers/green": "192.0.2.11:8000",
    "/shop/servers/blue": "192.0.2.12:8000",
}
RESOURCE = """
[template]
prefix = "/shop"
keys = [
  "/name",
  "/servers",
]
src = "shop.tmpl"
dest = "{folder}/shop.conf"
mode = "0644"
check_cmd = "grep -q allow {{{{.src}}}}"
reload_cmd = "echo reloaded >> {folder}/reloads"
"""
TEMPLATE = """[{{getv "/name"}}]
{{range getvs "/servers/*"}}
allow = {{.}}
{{end}}
log = ${LOGS}/{{getv "/name"}}.log
"""
WANTED = """[checkout]

allow = 192.0.2.11:8000

allow = 192.0.2.12:8000

log = ${LOGS}/checkout.log
"""


def put(endpoint: str, api: int, key: str, value: str) -> None:
    out, verb = io.BytesIO(), "put" if api == 3 else "set"
    env = {"ETCDCTL_API": str(api), "ETCDCTL_ENDPOINTS": endpoint, "ETCDCTL_ENDPOINT": endpoint}
    code = etcdctl.run([verb, key, value], env, Console(io.BytesIO(), out, out))
    assert code == 0, out.getvalue()


wait_for = partial(wait_until, timeout_s=20)


@pytest.mark.parametrize("api", [2, 3])
def test_files_are_the_same_from_etcd_and_petcd_and_follow_their_keys(
    start_server: StartServer, petcd_server: petcd.Server, tmp_path: Path, api: int
) -> None:
    real = f"http://127.0.0.1:{start_server('etcd', '--enable-v2').port}"
    programs = []
    sides = {tmp_path / "real": real, tmp_path / "ours": petcd_server.endpoint}
    try:
        for folder, endpoint in sides.items():
            for key, value in KEYS.items():
                put(endpoint, api, key, value)
            for name in ("conf.d", "templates"):
                (folder / name).mkdir(parents=True)
            (folder / "conf.d" / "shop.toml").write_text(RESOURCE.format(folder=folder))
            (folder / "templates" / "shop.tmpl").write_text(TEMPLATE)
            words = ("config", "render", f"--confdir={folder}", f"--api={api}", "--debounce=0s")
            command = [sys.executable, "-m", "petcd.cli.petcd", *words, f"--endpoints={endpoint}"]
            programs.append(subprocess.Popen(command))
        for folder, endpoint in sides.items():
            dest, reloads = folder / "shop.conf", folder / "reloads"
            wait_for(reloads.exists, f"a reload in {folder}")
            assert dest.read_text() == WANTED
            put(endpoint, api, "/shop/servers/blue", "192.0.2.99:8000")
            changed = WANTED.replace("192.0.2.12", "192.0.2.99")
            wait_for(lambda: dest.read_text() == changed, f"the change in {dest}")  # noqa: B023
            wait_for(lambda: reloads.read_text().count("\n") == 2, "the reload")  # noqa: B023
    finally:
        for program in programs:
            program.terminate()
            program.wait()
    assert [program.returncode for program in programs] == [0, 0]


@pytest.mark.parametrize("program", ["etcd", "petcd"])
def test_a_user_needs_permission_only_for_the_configured_keys(
    start_server: StartServer, tmp_path: Path, program: str
) -> None:
    endpoint = f"http://127.0.0.1:{start_server(program, '--bcrypt-cost=4').port}"
    with petcd.Client(endpoint) as client:
        for key in ("/app/a", "/single", "services/web/a", "/secret/a"):
            client.put(key, "1")
        client.roles.add("app")
        client.roles.grant("app", "readwrite", prefix="/app/")
        client.roles.grant("app", "readwrite", prefix="services/")
        client.roles.grant("app", "readwrite", key="/single")
        for user, role in (("root", "root"), ("ann", "app")):
            client.users.add(user, "pw")
            client.users.grant(user, role)
        client.users.enable()
    site = Site(tmp_path, endpoint)
    (tmp_path / "confd.toml").write_text('basic_auth = true\nusername = "ann"\npassword = "pw"\n')
    site.template('{{getv "/app/a"}}{{getv "/single"}}{{getv "services/web/a"}}')
    site.resource(prefix='""', keys='["/app/", "/single", "services/web", "/secret"]')
    code, _, err = site.render("--onetime")
    assert code == 1 and "cannot read /secret: permission denied" in err
    assert not site.dest.exists()

    site.resource(prefix='""', keys='["/app/", "/single", "services/web"]')
    words = ("config", "render", f"--confdir={tmp_path}", f"--endpoints={endpoint}")
    command = [sys.executable, "-m", "petcd.cli.petcd", *words, "--debounce=0s"]
    with (
        petcd.Client(endpoint, user="ann", password="pw") as client,
        subprocess.Popen(command, stderr=subprocess.PIPE) as process,
    ):
        try:
            wait_for(site.dest.exists, "the first file")
            for key, wanted in (("/app/a", "211"), ("/single", "221"), ("services/web/a", "222")):
                client.put(key, "2")
                wait_for(lambda: site.dest.read_text() == wanted, wanted)  # noqa: B023
        finally:
            process.terminate()
        assert process.communicate()[1] == b""


def test_the_backend_etcd_reads_v3_unless_only_v2_has_the_keys(
    start_server: StartServer, tmp_path: Path
) -> None:
    site = Site(tmp_path, f"http://127.0.0.1:{start_server('etcd', '--enable-v2').port}")
    (tmp_path / "confd.toml").write_text('backend = "etcd"\n')
    site.template('{{getv "/workers" "none"}}')
    assert (site.render("--onetime")[0], site.dest.read_text()) == (0, "none")
    put(site.endpoint, 2, "/web/workers", "2")
    assert "pass --api 2" in site.render("--onetime")[2]
    assert (site.render("--onetime", "--api=2")[0], site.dest.read_text()) == (0, "2")
    put(site.endpoint, 3, "/web/workers", "3")
    assert (site.render("--onetime")[0], site.dest.read_text()) == (0, "3")
