"""The console's overview, health banner and cluster page in a real browser."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import petcd
from petcd.doctor.steps import EDIT, ENVIRONMENT_FILE
from petcd.server import space_alarm
from testkit.ports import free_ports
from tests.support.members.steady_clients import spaced_ports
from tests.support.tools import browser as browser_module
from tests.support.tools.browser import Browser
from tests.support.tools.petcd_commands import run_init

WAIT_S = 90.0
PATH = os.pathsep.join((os.path.dirname(sys.executable), os.environ["PATH"]))
MARKUP = "<img src=x>"


@pytest.fixture(scope="module")
def session(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    started = Browser(tmp_path_factory.mktemp("browser"))
    started.resize(1440, 900)
    yield started
    started.close()


@pytest.fixture
def page(session: Browser, monkeypatch: pytest.MonkeyPatch) -> Iterator[Browser]:
    monkeypatch.setattr(browser_module, "PATIENCE_S", WAIT_S)
    yield session
    session.run("sessionStorage.clear()")
    session.go("about:blank")
    assert session.complaints() == []


def row_of(member: str) -> str:
    """Return a script that finds a member's row."""
    rows = "[...document.querySelectorAll('.members tbody tr')]"
    return f"{rows}.find((row) => row.querySelector('b').innerText === '{member}')"


@contextmanager
def running(command: str, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run a shell command with the programs of this installation."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    with log.open("wb") as output:
        process = subprocess.Popen(
            ["sh", "-c", f"exec {command}"], env=env | {"PATH": PATH}, stdout=output, stderr=output
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        print(log.read_text())


def wait_for_removal_dialog(page: Browser, member: str, pattern: str) -> None:
    """Reopen the dialog until it matches, because a slow response can change one health report."""
    page.wait(
        f"""(() => {{
          {row_of(member)}.querySelector('.danger').click();
          const text = document.querySelector('dialog')?.innerText.trim();
          document.querySelector('.answers button')?.click();
          return new RegExp(arguments[0]).test(text);
        }})()""",
        pattern,
    )


def command_for(page: Browser, **fields: str) -> str:
    """Fill in the "Add a member" dialog, and return the command that it prints."""
    page.click("Add a member")
    if method := fields.pop("method", ""):
        page.type("dialog select", method, clear=False)
    for name, value in fields.items():
        page.type(f"dialog input[name={name}]", value)
    page.click("Continue", "dialog button")
    if method == "Add":
        page.click("Add the learner")
    page.see("Start the new member", "dialog h2")
    command = page.text("dialog pre")
    page.click("Done")
    return command


def test_the_root_path_opens_an_overview_with_findings_usage_clients_and_charts(
    page: Browser, request: pytest.FixtureRequest
) -> None:
    server = petcd.Server().start()  # a shared server could have history from other tests
    request.addfinalizer(server.close)
    client = server.client()
    request.addfinalizer(client.close)
    client["small/a"] = client[f"{MARKUP}/a"] = "1"
    for _ in range(20):
        client["jobs/state/last"] = "x" * 10_000
    page.go(server.endpoint)
    page.see("Authentication is disabled", ".setup li")
    advice = page.text(".setup li:last-child summary")
    page.wait("!document.querySelector('.setup li:last-child > button').click()")
    page.run("location.reload()")
    page.see("Show dismissed advice (1)", ".setup")
    assert advice not in page.text(".setup") and "Authentication" not in page.text(".incidents")
    page.see("No member writes a continuous backup", ".backups")
    (member,) = client.members.list()
    page.see(f"{member.id:x}", ".members td")
    page.see(f"petcd {petcd.__version__}", ".members td")
    page.see(MARKUP, ".bars a")
    assert re.match(r"jobs/\s+1 key · 19\d kB history", page.text(".bars li"))
    page.click("jobs/", ".bars a")
    page.click("state/", ".bars a")
    page.see("Keys at this level", ".bars li")
    assert page.text(".trail") == "All keysjobs/state/"
    assert not page.run("return document.querySelector('main img')")

    top = "document.querySelector('.top').innerText.includes('127.0.0.1')"
    page.wait(f"fetch('/v3/kv/put', {{method: 'POST', body: '{{\"key\":\"YQ==\"}}'}}) && {top}")
    page.see("warning at", ".charts figure")
    page.wait("document.querySelector('.charts .data')")
    assert page.text(".charts .y").split()[-1] == "0/s"
    page.run("document.querySelector('.charts figure').focus()")
    page.press("Right")
    page.see(" · ", ".charts figcaption")  # the time of the selected sample

    page.click("jobs/state/last", ".usage a")
    page.see("jobs/state/last", "h2.key")


def test_a_follower_moves_the_leader_and_every_page_flags_failures(page: Browser) -> None:
    # The long election timeout keeps a slow machine from changing the leader by itself.
    with petcd.Server(members=3, election_timeout=2500) as cluster:
        with cluster.client() as client:
            client["a"] = "1"
        first = cluster.leader()
        here, second = (name for name in cluster.members if name != first)
        page.go(f"{cluster.endpoints[cluster.members.index(here)]}/console/#/cluster")
        page.wait(f"{row_of(second)}?.innerText.includes('Make leader')")
        names = "return [...document.querySelectorAll('.members td b')].map((b) => b.innerText)"
        assert page.run(names) == ["m1", "m2", "m3"]
        buttons = f"[...{row_of(second)}.querySelectorAll('button')]"
        page.wait(f"{buttons}.some((one) => one.innerText === 'Make leader' && !one.click())")
        page.click("Make leader", "dialog button")
        page.wait("!document.querySelector('dialog')")
        assert cluster.leader() == second

        assert page.text(".members").count("Defragment") <= 1
        page.wait(f"{row_of(here)}.innerText.includes('Defragment')")

        cluster.kill(first)
        page.wait(f"{row_of(first)}.innerText.includes('Unreachable')")
        assert "Make leader" not in str(page.run(f"return {row_of(first)}.innerText"))
        wait_for_removal_dialog(page, second, r"would lose its quorum.*\s+Close$")
        wait_for_removal_dialog(page, first, r"require 2 of 2 voters.*\s+Cancel\s+Remove$")
        page.click("Overview", "nav a")
        page.see(f"Member {first} does not respond", ".incident h2")
        page.see("cannot tolerate the failure", ".incident li")
        page.run("navigator.clipboard.writeText = async (text) => { window.copied = text }")
        page.run("document.querySelector('.incident .command button').click()")
        page.see(str(page.wait("window.copied")), ".incident pre")
        for name in ("Leases", "Keys"):
            page.click(name, "nav a")
            page.see(f"Member {first} does not respond", ".banner")
        page.see("degraded", ".state")

        page.see("a", ".row")
        cluster.kill(second)
        page.see("The cluster has no quorum", ".banner")
        page.see("no quorum", ".state")
        read = page.run(
            """return import("/console/api.js").then(({ call }) =>
              call("v3/kv/range", { key: "YQ==" }, { timeoutMs: 0 })).catch((e) => e.message)"""
        )
        assert re.search("may have lost its quorum|reads and writes fail", str(read)), read
        page.click("Cluster", "nav a")
        page.run("location.reload()")  # the page must open although no key can be read
        page.wait(f"{row_of(second)}?.innerText.includes('Unreachable')")
        page.see("linearizable reads fail", ".banner")
        assert "can browse" not in page.text()

        cluster.restart()
        page.wait("!document.querySelector('.banner').innerText")
        page.see("live", ".state")
    page.see("The server of this console is not responding", ".banner")


def test_an_alarm_is_shown_on_every_page_and_can_be_cleared(
    page: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        space_alarm, "ALARM_PAUSE_S", 3600.0
    )  # or the member clears the alarm itself
    with petcd.Server() as server:
        page.go(f"{server.endpoint}/console/#/keys")
        page.run(
            """return import("/console/api.js").then(async ({ call }) => {
              const id = (await call("v3/maintenance/status")).header.member_id;
              const alarm = { action: "ACTIVATE", memberID: id, alarm: "NOSPACE" };
              await call("v3/maintenance/alarm", alarm);
            })"""
        )
        page.see("NOSPACE", ".banner")
        page.click("Clear the alarm", ".banner a")
        page.see("Needs attention", ".members td")
        page.click("Clear the alarm", ".alarm button")
        page.wait("!document.querySelector('.alarm') && !document.querySelector('.banner li')")


@pytest.mark.parametrize("method", ["Let", "Add"], ids=["join", "learner"])
def test_the_printed_command_starts_a_member_of_a_cluster_with_passwords(
    page: Browser, tmp_path: Path, method: str
) -> None:
    client, peer, first_client, first_peer = (f"http://127.0.0.1:{port}" for port in free_ports(4))
    urls = dict.fromkeys(("listen_client_urls", "advertise_client_urls"), first_client)
    urls |= dict.fromkeys(("listen_peer_urls", "initial_advertise_peer_urls"), first_peer)
    fields = {"name": "m2", "client": client, "peer": peer, "data": str(tmp_path / "it's new")}
    if is_joining := method == "Let":
        (tmp_path / "password").write_text("r\n")
        fields["password-file"] = str(tmp_path / "password")
    with petcd.Server(process=False, data_dir=tmp_path / "m1", bcrypt_cost=4, **urls) as server:
        with server.client() as root:
            root.users.add("root", "r")
            root.roles.add("root")
            root.users.grant("root", "root")
            root.users.enable()
        page.go(f"{first_client}/console/#/cluster")
        page.type("input[name=username]", "root")
        page.type("input[type=password]", "r")
        page.click("Log in", "dialog button")
        page.see("root", ".who")
        with running(command_for(page, method=method, **fields), tmp_path / "log"):
            role = "Follower|Leader" if is_joining else "Learner"
            page.wait(f"/({role})\\s+Healthy/.test({row_of('m2')}?.innerText)")
            page.see(client, ".members td")
            assert (tmp_path / "it's new/member").is_dir()


def test_the_printed_command_starts_a_member_of_a_cluster_with_tls(
    page: Browser, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    first, second = spaced_ports(2)
    folder = tmp_path / "tls"
    assert run_init([str(folder), f"--member=m1=127.0.0.1:{first}"]) == 0
    (console,) = re.findall(r"(?m)^  .*petcd (console .*)$", capsys.readouterr().out)
    assert run_init([str(folder), f"--member=m2=127.0.0.1:{second}"]) == 0
    config, log = folder / "members/m1/etcd.yaml", tmp_path / "console.log"
    with (
        petcd.Server(config_file=str(config), process=False),
        running(f"petcd {console} --listen-addr 127.0.0.1:0", log) as process,
    ):
        until_s = time.monotonic() + WAIT_S
        while not (address := re.search(r"(http://\S+#key=\S+)\s", log.read_text())):
            assert process.poll() is None and time.monotonic() < until_s
            time.sleep(0.05)
        page.go(address[1])
        page.see("WAL fsync", ".charts")
        page.click("Cluster", "nav a")
        page.click("Defragment", ".members button")
        page.click("Defragment", "dialog button")
        page.see("Member defragmented", ".note")
        command = command_for(
            page,
            name="m2",
            client=f"https://127.0.0.1:{second}",
            peer=f"https://127.0.0.1:{second + 1}",
            data=str(tmp_path / "m2"),
            certificates=str(folder / "members/m2"),
            identity=str(folder / "clients/root.pem"),
        )
        assert " --client-cert-auth" in command and " --peer-client-cert-auth" in command
        with running(command, tmp_path / "log"):
            page.wait(f"/(Follower|Leader)\\s+Healthy/.test({row_of('m2')}?.innerText)")


def test_a_command_with_the_environment_file_has_an_explanation(page: Browser) -> None:
    script = """return import('./findings.js').then(({ incidentCard }) => incidentCard({
        code: 'unknown', problem: '', advice: '', consequences: [],
        commands: [{ host: 'm1', command: arguments[0] }] }).textContent)"""
    with petcd.Server() as server:
        page.go(f"{server.endpoint}/console/")
        assert "Set ENVIRONMENT_FILE to" in str(page.run(script, EDIT + ENVIRONMENT_FILE))
        assert "ENVIRONMENT_FILE" not in str(page.run(script, EDIT + "etcd.yaml"))


def test_lost_quorum_is_explained_without_a_login_even_by_a_restarted_member(page: Browser) -> None:
    with petcd.Server(members=3, users={"root": "r"}) as cluster:
        page.go(f"{cluster.endpoints[0]}/console/")
        page.see("Log in", "dialog")
        page.wait("document.querySelector('main').textContent === 'OverviewLog in to continue.'")
        cluster.kill("m2", "m3")
        page.see("The cluster has no quorum", ".incident li")
        page.run("location.reload()")
        page.see("Logins fail", "main")
        assert "user name is empty" not in page.text() and "m2" not in page.text()
        assert not page.text("dialog")

        cluster.restart("m1")
        page.go(cluster.endpoints[0])
        page.see("does not serve clients yet", "main")
        page.see("does not respond", ".incident h2")
        page.see("waits for a quorum", ".incident li")
        page.see("reaches no other member", ".notice")
        page.see("prints the recovery steps", ".incident")
        assert "set-aside" not in page.text()
        report = page.run("return fetch('health').then((response) => response.text())")
        assert not re.search(r"\bm[123]\b|127\.0\.0\.1", str(report))
        page.click("Keys", "nav a")
        page.see("The cluster has no quorum", ".banner")

        cluster.restart("m2")  # the page continues without a reload
        page.type("input[name=username]", "root")
        page.type("input[type=password]", "r")
        page.click("Log in", "dialog button")
        page.see("There are no keys yet", ".told")
