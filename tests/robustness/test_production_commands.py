"""Each command of the operating pages and of the article, on the production setup.

A new page or command runs without a change to this file. A command is skipped only by name, if it
sets up a server in another way or needs an etcd member. tests/conformance runs those commands.
"""

import re
from collections.abc import Callable, Iterator

import pytest

from devtools.packaging.development import current_deb
from testkit.hosts import manual
from testkit.hosts.production import ProductionCluster, production_hosts
from testkit.polling import wait_until
from tests.support.comparison import article
from tests.support.docs.examples import DOCS, blocks, examples
from tests.support.docs.production_pages import INIT, TIMEOUTS, WORK, HostShell, ProductionPage
from tests.support.tools.real_hosts import require_hosts

pytestmark = pytest.mark.timeout(1200)  # The first test may have to build the image.

# The lifecycle test runs operating/production.md. The others are alternatives to that setup.
OTHER_PAGES = ("production.md", "helm.md", "containers.md")
PAGES = {
    path.name: path.read_text()
    for path in sorted((DOCS / "operating").glob("*.md"))
    if path.name not in OTHER_PAGES
}
RUN_BY_LIFECYCLE = "\n## On installed hosts\n"  # of disaster-recovery.md, with all that follows
FILES = "/etc/etcd/m1"
# Whether doctor warns depends on the disk and the load of the machine that runs the test.
DOCTOR = "petcd doctor -w json --skip disk,space --dial-timeout 20s --command-timeout 30s"
HEALTHY = '"healthy_voters": 3'


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProductionCluster]:
    require_hosts()
    with production_hosts(tmp_path_factory.mktemp("production"), current_deb(), 4) as cluster:
        cluster.operator.run(f"install -d -o etcd {WORK}")
        for command in re.findall(
            r"(?m)^  (.*petcd (?:install|apply).*)", cluster.operator.run(INIT)
        ):
            cluster.operator.run(command)
        cluster.wait_until_healthy()
        yield cluster


@pytest.fixture
def cluster(installed: ProductionCluster) -> ProductionCluster:
    installed.admin(f"export {TIMEOUTS}; etcdctl del --prefix ''; etcdctl put greeting hello")
    return installed


# -- the article -----------------------------------------------------------------------------------


def follow_article(cluster: ProductionCluster, step: article.Step, saved: dict[str, str]) -> None:
    host = cluster.members["m1"]
    setup = f". /etc/etcd/etcdctl.env; export ETCDCTL_API={step.api} {TIMEOUTS}; cd article\n"
    etcdctl = "etcdctl --timeout 30s --total-timeout 60s" if step.api == "2" else "etcdctl"
    for line in step.before:
        if line.startswith("(wait"):
            host.wait_for(f"{setup}! {etcdctl} {line.partition(') ')[2]}")
        else:
            host.run(f"{setup}{etcdctl} {line}")
    script = f"{etcdctl} {step.line.format(**saved)}"
    if step.during:  # Repeat the change until the watch has started and seen it.
        count = step.out.count("\n")
        script = (
            f": >../seen; {script} >../seen &\n"
            f"until {etcdctl} {step.during[0]} >/dev/null; [ $(wc -l <../seen) -ge {count} ]\n"
            f"do :; done; {'wait' if step.lines is None else 'kill'} $!; head -n {count} ../seen"
        )
    outputs = []

    def is_as_shown() -> bool:
        ended = host.attempt(setup + script)
        outputs.append(ended.stdout + ended.stderr)
        pairs = (step.out, ended.stdout), (step.err, ended.stderr)
        return ended.returncode == step.code and all(article.matches(step, *p) for p in pairs)

    # A v2 read can reach a member that lags, and a membership change needs settled connections.
    if re.match(r"(-o \w+ )?(get|ls|member) ", step.line + " "):
        wait_until(is_as_shown, lambda: f"{script}\n{outputs[-1]}", timeout_s=60, interval_s=1)
    else:
        assert is_as_shown(), f"{script}\n{outputs[-1]}"
    if step.names and (found := re.search(step.names[1], outputs[-1])):
        saved[step.names[0]] = found[1]


def test_the_service_looks_as_in_the_article(cluster: ProductionCluster) -> None:
    host = cluster.members["m1"]
    assert "ETCD_" in host.run("grep -Ev '^#|^$' /etc/etcd/etcd.conf")
    status = host.run("systemctl enable etcd; systemctl start etcd; systemctl status etcd")
    assert "active (running)" in status and re.search(r"Main PID: \d+ \(etcd\)", status)
    listeners = host.run("ss -lntup | grep etcd")  # The hosts have no netstat.
    assert ":2379 " in listeners and ":2380 " in listeners


def test_each_command_of_the_article_works(cluster: ProductionCluster) -> None:
    cluster.members["m1"].run("mkdir article; touch article/{Documentation,config,etcd,etcdctl}")
    saved = {
        "endpoint": "127.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379",
        "data_dir": f"{WORK}/m1.etcd",
        "restore_dir": "/root/restored",
        "peer_url": "https://10.0.0.3:2380",
        "member": cluster.admin("etcdctl member list | grep ' m3,' | cut -d, -f1").strip(),
    }
    for step in (
        *(*article.status_of_cluster(3), *article.WITH_KEYS, *article.MESSAGES, *article.OPTIONS),
        article.backup_to("/root/copy", 9, 9, cut=True),
        *(*article.SNAPSHOT, article.REMOVE_MEMBER, article.ADD_WITHOUT_URL),
        article.ADD_MEMBER[1]._replace(api=""),
    ):
        follow_article(cluster, step, saved)
    cluster.members["m3"].run("systemctl stop etcd; etcdutl set-aside; systemctl start etcd")
    cluster.members["m3"].run(f"rm -r {WORK}/m3.etcd/member.old-1")
    cluster.wait_until_healthy()


# -- the commands in the text ----------------------------------------------------------------------


def test_the_tools_find_the_cluster(cluster: ProductionCluster) -> None:
    host = cluster.members["m2"]
    found = host.attempt(f"sudo {DOCTOR}")
    assert HEALTHY in found.stdout and "installed member: https://10.0.0.2:2379" in found.stderr
    denied = host.attempt("sudo -u nobody petcd tree --command-timeout 1s")
    assert denied.returncode and "use sudo" in denied.stderr and not denied.stdout
    assert "saved" in host.run(". /etc/etcd/etcdctl.env; etcdctl snapshot save any.db")


def test_the_guide_connects_the_python_client_and_the_console(cluster: ProductionCluster) -> None:
    for block in manual.blocks("Connect"):
        if block.where == "On the admin machine":
            cluster.operator.run(f"export {TIMEOUTS}\n{block.script}")
    [program] = manual.blocks("Connect", language="python")
    assert cluster.operator.run("/usr/lib/petcd/bin/python", stdin=program.script) == "hello\n"
    cluster.admin("etcdctl role delete app")  # authentication.md adds it

    [command] = re.findall(r"(?m)^ssh .*petcd console$", manual.section("Connect"))
    cluster.operator.run(f"{command.replace('HOST', '10.0.0.2')} >url 2>&1 & echo $! >pid")
    url, key = cluster.operator.wait_for("grep -o 'http:.*#key=.*' url").split("/console/#key=")
    request = f"curl -sd {{}} -H 'X-Console-Key: {key.strip()}' {url}/v3/auth/user/list"
    assert '"root"' in cluster.operator.run(request)
    assert "another user" in cluster.members["m2"].run(f"sudo -u nobody {request}")
    cluster.operator.run("kill $(cat pid)")


def test_a_console_on_the_network_needs_a_login(cluster: ProductionCluster) -> None:
    host = cluster.members["m1"]
    host.run("petcd console --listen-addr 10.0.0.1:2378 >url 2>&1 & echo $! >pid")
    key = host.wait_for("grep -oP '#key=\\K.*' url").strip()
    request = f"curl -sd {{}} -H 'X-Console-Key: {key}' 10.0.0.1:2378/v3/auth/user/list"
    assert "user name is empty" in cluster.operator.run(request)
    host.run("kill $(cat pid)")


def test_the_inspections_that_the_text_mentions_work(cluster: ProductionCluster) -> None:
    pattern = (
        r"`((?:etcdctl (?:endpoint \w+|\w+ list|auth status)|"
        r"petcd (?:usage|top\b|tree|backup (?:list|verify|snapshot)))[a-z\d =-]*)`"
    )
    commands = sorted(set(re.findall(pattern, "".join(PAGES.values()))))
    assert len(commands) > 8
    with HostShell(cluster, {}) as shell:
        results = {command: shell.run(command) for command in commands}
    assert {command: text for command, (code, text) in results.items() if code} == {}


def test_no_block_exempts_a_command_for_a_running_cluster() -> None:
    command = re.compile(r"(?m)(^|[ (])(etcd[cu]tl|petcd(?! (init|apply|install))) [a-z-]")
    for name, text in PAGES.items():
        for block in blocks(text.partition(RUN_BY_LIFECYCLE)[0]):
            if block.exemption and block.language in ("sh", "console"):
                assert not command.search(block.text), f"{name}:\n{block.text}"


# -- the pages -------------------------------------------------------------------------------------


def authentication(page: ProductionPage) -> None:
    page.omit("openssl rand", "etcd --initial-root")  # The installation has set up root.
    page.cluster.operator.run(f"cp petcd-tls/root-password {WORK}")
    page.omit("user add root")
    page.run_until(None)
    page.do("rm -r petcd-tls")


def config_files(page: ProductionPage) -> None:
    resource, template, *_ = (each for each in blocks(page.text) if each.language != "sh")
    page.cluster.members["m1"].write("/etc/confd/conf.d/shop.toml", resource.text)
    page.cluster.members["m1"].write("/etc/confd/templates/shop.tmpl", template.text)
    page.do("mkdir -p /etc/haproxy")
    page.run_until("until interrupted")
    page.start("", after="etcdctl put /shop/connections 300")
    page.wait_for("grep 'maxconn 300' /etc/haproxy/haproxy.cfg")


def dns(page: ProductionPage) -> None:
    page.start("")
    page.wait_for("etcdctl get --prefix services/ | grep web")
    page.start("services.petcd.local")


def integrity(page: ProductionPage) -> None:
    page.do("stop_member m1")
    page.run_until(None)
    page.do("start_member m1")
    page.cluster.wait_until_healthy()


def proxies(page: ProductionPage) -> None:
    password = page.cluster.operator.run("cat petcd-tls/root-password").strip()
    for url in "https://127.0.0.1:23790", "http://127.0.0.1:23790", "http://127.0.0.1:4001":
        page.start("")
        page.wait_for(f"etcdctl --endpoints {url} --user 'root:{password}' put a 1")
        page.stop()


def tls(page: ProductionPage) -> None:
    page.omit("--cert-file server.pem", "--peer-cert-file")
    page.do(f"cp {FILES}/ca.pem .; cp $ETCDCTL_CERT me.pem; cp me.pem me.key; STARTED=$(<m1.pid)")


def maintenance(page: ProductionPage) -> None:
    page.configure("quota-backend-bytes", "8000000")
    page.run_until(None)
    page.configure("quota-backend-bytes", "")


def migration(page: ProductionPage) -> None:
    page.do("touch /etc/default/etcd")
    for n in 1, 2:
        page.do(f"ID_OF_M{n}=$(etcdctl member list | grep ' m{n},' | cut -d, -f1)")
    page.omit("--member m1", "etcd --name m1")
    page.do("stop_member m1; etcdutl set-aside && start_member m1")
    page.cluster.wait_until_healthy()
    page.omit("etcdutl take-over", "--take-over", "etcdctl import")


def membership(page: ProductionPage) -> None:
    page.cluster.operator.run("cp -a petcd-tls /mnt; cd /mnt; petcd init --member m4=10.0.0.4")
    page.cluster.hosts["h4"].run(
        "cp -r /mnt/petcd-tls/members/m4 /etc/etcd; chown -R etcd: /etc/etcd/m4\n"
        "echo ETCD_CONFIG_FILE=/etc/etcd/m4/etcd.yaml >/etc/etcd/etcd.conf"
    )
    page.omit("--bootstrap-expect", "start_member()", "stop_member()")
    page.run_until("member add m4")
    page.do("stop_member m4; etcdutl set-aside --data-dir=m4.etcd")
    page.run_until(None)
    page.shell.check(manual.section("Remove a member", "cluster.md"))
    page.do("stop_member m4")


def backup(page: ProductionPage) -> None:
    page.run_until("backup prune")
    page.wait_for("cp -rT backups /srv/etcd")
    page.wait_for("petcd backup verify backups | grep matches")
    page.run_until("backup run")
    page.start("backing up changes")
    page.stop()
    page.omit("--force-new-cluster")


def recovery(page: ProductionPage) -> None:
    page.run_until("until grep -qs 'backing")
    page.do("STARTED=$(cat run.pid)")
    page.run_until("set-aside")
    page.stop()
    page.run_until("start_member m1 12379 12380; start")
    page.do("chown -R etcd: m?.etcd")


STEPS: dict[str, Callable[[ProductionPage], None]] = {
    "authentication.md": authentication,
    "config-files.md": config_files,
    "dns.md": dns,
    "monitoring.md": lambda page: page.omit("etcd --enable-distributed-tracing"),
    "proxies.md": proxies,
    "tls.md": tls,
    "migration.md": migration,
    "integrity.md": integrity,
    "maintenance.md": maintenance,
    "cluster.md": membership,
    "backup.md": backup,
    "disaster-recovery.md": recovery,
}
REPLACEMENTS = {
    "backup.md": {
        "backup --data-dir /var/lib/etcd": "backup --data-dir m1.etcd",
        "prune /srv/etcd": f"prune /srv/etcd --key-file {FILES}/backup.key",
    },
    "config-files.md": {"haproxy -c -f": "test -s", "systemctl reload haproxy": "echo"},
    "disaster-recovery.md": {
        "backup.log 2>&1 &": "backup.log 2>&1 & echo $! >run.pid",
        "is in m1.etcd": "is in .../m1.etcd",
    },
    "doctor.md": {
        "\npetcd doctor --": f"\n{DOCTOR} --",
        "  # exit code 1": f" >report; grep '{HEALTHY}' report",
    },
    "integrity.md": {"default.etcd": "m1.etcd"},
    "migration.md": {"ID_OF_": "$ID_OF_", "--peer-urls http:": "--peer-urls https:"},
    "monitoring.md": {"-s http:": "-s --cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT https:"},
    "proxies.md": {
        "grpc-proxy start": "grpc-proxy start --cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT "
        "--key $ETCDCTL_KEY",
        "=http://10.": "=https://10.",
        "http://127.0.0.1:2379": "http://127.0.0.1:4001 --trusted-ca-file $ETCDCTL_CACERT "
        f"--cert-file $ETCDCTL_CERT --key-file $ETCDCTL_KEY --peer-cert-file {FILES}/peer.pem "
        f"--peer-key-file {FILES}/peer.pem --peer-trusted-ca-file {FILES}/peer-ca.pem",
    },
    "tls.md": {
        "init --member": "init --data-dir /root --member",
        ":12379": ":2389",
        "10.0.0.8": "10.0.0.1",
    },
}
# The last page's snapshot restore leaves two unrelated timelines in the backup.
ORDER = sorted(STEPS | PAGES, key=lambda name: name == "disaster-recovery.md")


@pytest.mark.parametrize("name", [name for name in ORDER if examples(PAGES[name])])
def test_each_command_of_a_page_works(cluster: ProductionCluster, name: str) -> None:
    page = ProductionPage(name, cluster, REPLACEMENTS.get(name, {}))
    with page.shell:
        page.shell.cleanup.callback(page.stop)
        if name in STEPS:
            STEPS[name](page)
        page.run_until(None)
