"""Runs the commands of the pages that need one member. test_runbooks.py has the other pages."""

from pathlib import Path

import dns.message
import dns.query
import pytest

import petcd
from tests.support.docs.examples import DOCS, blocks
from tests.support.docs.pages import follow
from tests.support.harness.external_tools import etcd_release

pytestmark = pytest.mark.timeout(300)
SPARE = "127.0.0.1:14379"  # `follow` replaces it with a reserved port


def test_the_quickstart_works(tmp_path: Path) -> None:
    cluster = f"env PYTHONPATH={DOCS.parent} python -u -m faults.local --free-ports"
    with follow("getting-started/quickstart.md", tmp_path, {"./dev cluster": cluster}) as page:
        page.start()
        page.run_until("etcdctl watch")
        page.start("goodbye", after="etcdctl put greeting goodbye")
        page.run_until("faults.local")
        page.stop()
        try:
            page.start("serves at")
        finally:
            page.stop()


def test_the_etcdctl_examples_work(tmp_path: Path) -> None:
    with follow("getting-started/etcdctl.md", tmp_path) as page:
        page.embed_member()


def test_keys_are_exported_and_compared(tmp_path: Path) -> None:
    with follow("getting-started/keys.md", tmp_path) as page:
        page.embed_member()


def test_configuration_is_managed_from_git_by_a_user_who_is_not_root(tmp_path: Path) -> None:
    with follow("getting-started/configuration.md", tmp_path) as page:
        (yaml,) = (each for each in blocks(page.text) if each.language == "yaml")
        page.do("rm bin/petcd bin/etcdctl; mkdir config")  # Those scripts connect without TLS.
        (tmp_path / "config/db.yaml").write_text(yaml.text)
        page.do(
            "petcd init --member m1=10.0.0.1:2379 --data-dir $PWD/data --backup-dir $PWD/backup"
        )
        config = "petcd-tls/members/m1/etcd.yaml"
        password = "--initial-root-password-file petcd-tls/root-password"
        page.do(f"etcd --config-file {config} --bootstrap-only {password}")
        page.shell.cleanup.enter_context(
            petcd.Server(config_file=str(tmp_path / config), process=False)
        )
        page.run_until(None)
        page.do("export ETCDCTL_{CERT,KEY}=petcd-tls/clients/pay.pem")
        page.do("etcdctl get /config/shared/a && etcdctl get /config/pay/db/host | grep db1")
        assert "permission denied" in page.do("! petcd config apply --prefix /config/pay -y config")


def test_both_consoles_start(tmp_path: Path) -> None:
    listening = {"\npetcd console ": f"\npetcd console --listen-addr {SPARE} "}
    with follow("getting-started/console.md", tmp_path, listening) as page:
        page.start("/console")
        page.start("#key=")


def test_the_v2_examples_work(tmp_path: Path) -> None:
    with follow("reference/v2.md", tmp_path) as page:
        page.embed_member()
        page.run_until("exec-watch")
        page.start("/a/c", after="etcdctl set /a/c 1")
        page.do("etcdctl user add root:PASSWORD && ETCDCTL_API=2 etcdctl auth enable")
        page.run_until(None)
        assert "Insufficient credentials" in page.do("curl -s 127.0.0.1:2379/v2/keys/a/c")


def test_queues_and_topics_work_from_a_shell(tmp_path: Path) -> None:
    with follow("python/recipes.md", tmp_path, {"./send-mail": "cat", "./bill": "cat"}) as page:
        page.embed_member()
        page.run_until("queue pull")
        page.start("to bob")
        page.run_until("topic subscribe")
        page.start("apples 3")
        page.start("apples 3")


def test_the_fastapi_service_builds_a_report(tmp_path: Path) -> None:
    flags = f"--port 14379 --app-dir {DOCS.parent}/examples/fastapi_service"
    replace = {"--workers 4": flags, "localhost:8000": SPARE}
    with follow("python/fastapi.md", tmp_path, replace) as page:
        page.embed_member()
        page.do("ETCDCTL_ENDPOINTS=127.0.0.1:2379")
        page.start("Uvicorn running")
        page.run_until("etcdctl elect")
        page.start("shop/scheduler/")
        page.wait_for(f"curl -s {SPARE}/reports/march | grep 'attempt 1'")


def test_the_fixtures_run_against_etcd(tmp_path: Path) -> None:
    with follow(
        "python/testing.md", tmp_path, {"/usr/local/bin": str(etcd_release("3.7"))}
    ) as page:
        (tmp_path / "test_first.py").write_text(blocks(page.text)[0].text)


def test_authentication_is_enabled(tmp_path: Path) -> None:
    with follow("operating/authentication.md", tmp_path) as page:
        page.run_until("etcd --initial")
        page.start()
        page.run_until("user add")
        page.stop()
        page.embed_member()


def test_the_templates_are_rendered(tmp_path: Path) -> None:
    replace = {
        "/etc/haproxy": str(tmp_path),
        "haproxy -c -f": "test -s",
        "systemctl reload haproxy": "touch reloaded",
        " petcd config render ": " petcd config render --confdir . ",
    }
    with follow("operating/config-files.md", tmp_path, replace) as page:
        resource, template, *_ = (each for each in blocks(page.text) if each.language != "sh")
        page.do("mkdir conf.d templates")
        (tmp_path / "conf.d/shop.toml").write_text(resource.text)
        (tmp_path / "templates/shop.tmpl").write_text(template.text)
        page.embed_member()
        page.run_until("until interrupted")
        page.do("grep 'server green 192.0.2.12:8000 check' haproxy.cfg && rm reloaded")
        page.start("", after="etcdctl put /shop/connections 300")
        page.wait_for("grep 'maxconn 300' haproxy.cfg")


def test_the_deployment_files_are_generated(tmp_path: Path) -> None:
    with follow("operating/deployment.md", tmp_path):
        pass


def test_a_registered_service_resolves(tmp_path: Path) -> None:
    listening = {"\npetcd dns ": f"\npetcd dns --listen-addr {SPARE} "}
    with follow("operating/dns.md", tmp_path, listening) as page:
        page.embed_member()
        page.start("")
        page.wait_for("etcdctl get --prefix services/ | grep web")
        page.start("services.petcd.local")
        port = int(page.shell.replaced("14379"))
        for line in blocks(page.text)[1].text.splitlines():
            question, expected = line.split("+short ")[1].split("# ")
            *_, kind, name = "A", *question.split()
            response = dns.query.tcp(dns.message.make_query(name, kind), "127.0.0.1", 60, port)
            assert str(response.answer[0][0]) == expected


def test_doctor_gives_setup_advice(tmp_path: Path) -> None:
    # An overloaded machine would add a critical finding.
    skipping = {"petcd doctor --": "petcd doctor --skip disk,space --"}
    with follow("operating/doctor.md", tmp_path, skipping) as page:
        page.start_member()


def test_a_database_is_salvaged(tmp_path: Path) -> None:
    with follow("operating/integrity.md", tmp_path) as page:
        page.start_member()
        page.do("etcdctl put a 1")
        page.stop()


def test_a_member_is_monitored(tmp_path: Path) -> None:
    with follow("operating/monitoring.md", tmp_path, {"127.0.0.1:4317": SPARE}) as page:
        page.start_member()
        page.run_until("tracing")
        page.stop()
        page.start()


def test_each_proxy_forwards_a_write(tmp_path: Path) -> None:
    replace = {
        "gateway start": f"gateway start --listen-addr {SPARE}",
        "grpc-proxy start": "grpc-proxy start --listen-addr 127.0.0.1:15379",
        "http://127.0.0.1:2379": "http://127.0.0.1:16379",
    }
    with follow("operating/proxies.md", tmp_path, replace) as page:
        page.start_member("--data-dir member.etcd")
        for port in 14379, 15379, 16379:
            page.start("")
            page.wait_for(f"etcdctl --endpoints 127.0.0.1:{port} put a 1")


def test_usage_and_top_clients_are_reported(tmp_path: Path) -> None:
    with follow("operating/usage.md", tmp_path) as page:
        page.embed_member()
