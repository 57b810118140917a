"""The console's live view, jobs and logout in a real browser, with servers in this process."""

import shutil
from pathlib import Path

import pytest

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.tools.browser import Browser
from tests.support.tools.console_keys import choose
from tests.support.tools.console_sessions import (
    DISTURB,
    LEAVE,
    RETURN,
    add_dead_job,
    browser,  # noqa: F401
    is_valid,
    log_in,
    page,  # noqa: F401
    see_rows,
    see_value,
    use_chinese,
)

# ruff: noqa: F811

Client = petcd.Client[str]
SEARCH = "input[type=search]"


def visit(page: Browser, server: petcd.Server, path: str) -> None:
    page.go(f"{server.endpoint}/console/#/{path}")
    page.see("live", ".state")


# -- reconnects, backlogs and restores -------------------------------------------------------------


def test_a_backlog_keeps_the_newest_changes_with_their_own_times(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    visit(page, petcd_server, "watch")
    page.type("input[aria-label='Key prefix']", "k/")
    page.see("No change matches")
    page.run(LEAVE)
    page.see("disconnected", ".state")
    for start in range(0, 6000, 20):
        petcd_client.transaction(then=[petcd.Put(f"k/{start + n}", "") for n in range(20)])
    page.run("const now = Date.now(); Date.now = () => now + 5 * 3600 * 1000")
    page.run(RETURN)
    page.see("k/5999", ".changes li:first-child")
    page.see("5,500 older changes are not listed. A longer prefix", ".changes")
    assert "Gap" not in page.text(".changes")
    hour = page.wait("parseInt(document.querySelector('.changes time')?.innerText)")
    assert (page.run("return new Date().getHours()") - hour) % 12 in (0, 1)


def test_the_page_is_live_only_after_it_has_reloaded_and_keeps_its_folders_open(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    petcd_client["a/1"] = petcd_client["b/1"] = petcd_client["c/1"] = "1"
    visit(page, petcd_server, "keys/a/1")
    page.click("b/", ".row")
    see_rows(page, "a/", "1", "b/", "1", "c/")
    page.run(LEAVE)
    petcd_client["a/1"] = petcd_client["b/2"] = "2"
    petcd_client.compact(petcd_client.put("c/1", "2").revision)
    page.run(DISTURB, "children", "lose")
    page.run(RETURN)
    see_value(page, "2")
    page.see("disconnected", ".state")
    page.run("release()")
    page.run(DISTURB, "children", "hold")
    page.wait("held.length")
    assert page.text(".state") == "catching up"
    page.run("release()")
    page.see("live", ".state")
    see_rows(page, "a/", "1", "b/", "1", "2", "c/")


@pytest.mark.parametrize("later_writes", [0, 10])
def test_a_restore_reloads_the_page(page: Browser, tmp_path: Path, later_writes: int) -> None:
    port, data, copy = free_port(), tmp_path / "data", tmp_path / "copy"
    with petcd.Server(data_dir=data, port=port) as server, server.client() as client:
        client["a"] = "old"
    shutil.copytree(data, copy)
    with petcd.Server(data_dir=data, port=port) as server, server.client() as client:
        visit(page, server, "keys/a")
        client["a"] = client["undone"] = "new"
        see_rows(page, "a", "undone")
        see_value(page, "new")
        page.run(LEAVE)
    with petcd.Server(data_dir=copy, port=port) as server, server.client() as client:
        for _ in range(later_writes):
            client["z"] = "1"
        page.run(RETURN)
        page.see("The cluster was restored", ".note")
        see_value(page, "old")
        page.see("live", ".state")
        client["a"] = client["z"] = "after"
        see_rows(page, "a", "z")
        see_value(page, "after")
        page.click("Changes", "nav a")
        page.see("may have been undone", ".changes .gap")
        page.see("after", ".changes li:first-child")


# -- the tree, the editor and the search -----------------------------------------------------------


def test_a_recreated_key_shows_its_new_value_unless_the_user_has_typed(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    petcd_client["a"] = "first"
    visit(page, petcd_server, "keys/a")
    see_value(page, "first")
    del petcd_client["a"]
    page.see("has been deleted", ".notice")
    petcd_client["a"] = "second"
    see_value(page, "second")
    assert "Your edits" not in page.text(".pane")
    page.type("textarea.value", "mine")
    del petcd_client["a"]
    petcd_client["a"] = "third"
    page.see("Your edits are preserved", ".notice")
    see_value(page, "mine")
    page.click("Discard")


def test_a_new_key_that_ends_with_a_slash_is_a_folder(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    visit(page, petcd_server, "keys")
    petcd_client["team/"] = petcd_client["team/a"] = ""
    page.see("2", ".row.branch .count")
    page.click("team/", ".row")
    see_rows(page, "team/", "/", "a")


def test_search_results_follow_changes_in_any_script(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    petcd_client["Москва/1"] = petcd_client["Москва/2"] = petcd_client["Москва/3"] = "1"
    visit(page, petcd_server, "keys")
    page.run(DISTURB, "search", "hold")
    page.run(f"const e = document.querySelector('{SEARCH}'); e.value = 'москва'")
    choose(page, ".search select", "names")
    page.wait("held.length")
    del petcd_client["Москва/1"]
    page.see("2 keys", ".told")
    page.run("release()")
    see_rows(page, "Москва/2", "Москва/3")
    del petcd_client["Москва/2"]
    petcd_client["МОСКВА"] = "1"
    see_rows(page, "МОСКВА", "Москва/3")
    choose(page, ".search select", "deleted")
    see_rows(page, "Москва/2", "Москва/1")


def test_excerpts_end_between_characters(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    visit(page, petcd_server, "watch")
    use_chinese(page)
    page.wait("document.querySelector('.state').dataset.state === 'on'")
    petcd_client["a"] = f"{'系统' * 50}x目标x{'配置' * 50}"
    petcd_client.transaction(then=[petcd.Put(f"组/{chr(0x4E00 + n)}", "") for n in range(30)])
    page.see("系统系统", ".changes .excerpt")
    page.click("", ".changes summary")
    assert page.text(".changes summary code") == "组/…"
    page.click("", ".partial button")
    page.see(f"组/{chr(0x4E00 + 29)}", ".changes")
    page.run("location.hash = '#/keys/a'")
    page.click("", "[role=tab]")
    page.see("系统系统", ".history .excerpt")
    choose(page, ".search select", "values")
    page.type(SEARCH, "目标")
    page.see("统x目标x配", ".row .excerpt")


def test_the_times_of_a_lease_count_down_and_follow_renewals_and_revocations(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    lease = petcd_client.lease(600, renew=False)
    for number in range(15):
        petcd_client.put(f"k/{number:02}", "", lease=lease)
    visit(page, petcd_server, "keys/k/00")
    page.see("expires in 9 minutes", ".expiry")
    page.click(f"lease {lease.id:x}", ".expiry a")
    page.click("and 10 more")
    page.see("k/14", "td")
    page.click("Revoke")
    page.see("15 keys", "dialog")
    petcd_client.put("k/15", "", lease=lease)
    page.click("Revoke", "dialog button")
    page.see("the lease has got another key", "dialog")
    page.click("Cancel", "dialog button")
    page.see("k/15", "td")
    before = page.text("[data-lease]")
    page.wait("document.querySelector('[data-lease]').innerText !== arguments[0]", before)
    petcd_server.clock.advance(300)
    page.see("4 minutes", "[data-lease]")
    lease.renew()
    page.see("9 minutes", "[data-lease]")
    page.click("k/14", "td a")
    page.see("expires in", ".expiry")
    lease.revoke()
    page.see("has been deleted", ".notice")
    assert not page.text(".expiry")
    page.run("history.back()")
    page.see("The lease has expired or was revoked", "main")


def test_the_details_of_an_incident_are_translated(
    page: Browser, petcd_cluster: petcd.Server
) -> None:
    page.go(f"{petcd_cluster.endpoints[0]}/console/")
    use_chinese(page)
    petcd_cluster.kill("m3")
    page.see("成员间连接", ".incident h2")
    assert "connection" not in page.text(".incident h2")


# -- recipes ---------------------------------------------------------------------------------------


def test_a_group_has_jobs_and_holds_no_lock(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    with petcd_client.topic("prices", max_age=600) as topic, topic.group("billing") as group:
        topic.publish("pulled")
        assert group.pull(timeout=30) is not None
        topic.publish("later")
        assert petcd_client.range(prefix="prices/groups/billing/writers/expiry/").count
        visit(page, petcd_server, "recipes")
        page.see("No lock is held")
        page.click("prices/groups/billing")
        page.see("Running", "[aria-label=Jobs] tr:first-child")
        page.see("Unread", "[aria-label=Jobs] tr:last-child")
        assert not page.text("main td button")


def test_jobs_are_listed_with_workers_and_errors_and_are_revived_and_canceled(
    page: Browser, petcd_server: petcd.Server, petcd_client: Client
) -> None:
    add_dead_job(petcd_client, "mails", "failed", "no such mailbox")
    with petcd_client.queue("mails") as queue:
        queue.push("1", id="busy")
        assert queue.pull(timeout=30) is not None
        worker = queue.get("busy").worker
        visit(page, petcd_server, "recipes/mails")
        page.see(f"{worker.host}:{worker.pid}", "[aria-label=Jobs] td")
        page.see("no such mailbox", "[aria-label='Dead letters'] td")
        leases = len(petcd_client.leases.list())
        page.click("Revive")
        page.click("Revive", "dialog button")
        page.see("Job failed was revived", ".note")
        assert queue.get("failed").state == "waiting"
        assert len(petcd_client.leases.list()) == leases

        page.see("There are no dead letters")
        page.click("Cancel job")
        assert queue.cancel("failed")
        queue.push("another job with the same ID", id="failed")
        page.click("Delete the job")
        page.see("Nothing was changed", "dialog")
        page.click("Close", "dialog button")
        page.see("another job", "td")
        page.run(DISTURB, "change-job", "lose")
        page.click("Cancel job")
        page.click("Delete the job")
        page.see("Job failed is no longer in the queue", ".note")
        assert [job.id for job in queue.jobs()] == ["busy"]


# -- logins ----------------------------------------------------------------------------------------


@pytest.mark.petcd(users={"root": "r"})
def test_logging_out_ends_every_tab_and_its_token_on_every_member(
    page: Browser, petcd_cluster: petcd.Server
) -> None:
    page.go(f"{petcd_cluster.endpoints[0]}/console/#/keys")
    log_in(page)
    own = page.run("return sessionStorage.token")
    page.run("window.copy = open(location.href)")  # This tab starts with the same token.
    page.wait("copy.document.querySelector('.state')?.innerText === 'live'")
    other = page.run(
        """return fetch("/v3/auth/authenticate", { method: "POST", body: arguments[0] })
          .then((response) => response.json())
          .then(({ token }) => (copy.sessionStorage.token = token))""",
        '{"name": "root", "password": "r"}',
    )
    assert all(is_valid(url, own) and is_valid(url, other) for url in petcd_cluster.endpoints)
    page.run("copy.document.querySelector('.who button').click()")
    page.see("This cluster requires authentication", "dialog")
    for url in petcd_cluster.endpoints:
        wait_until(lambda url=url: not is_valid(url, own) and not is_valid(url, other))
    log_in(page)
    page.see("live", ".state")


@pytest.mark.petcd(users={"root": "r", "ann": "a"})
def test_unsaved_edits_outlast_a_logout_only_for_their_author(
    page: Browser, petcd_server: petcd.Server
) -> None:
    with petcd_server.client() as root:
        root["a"] = "saved"
        root.users.grant("ann", "root")
    page.go(f"{petcd_server.endpoint}/console/#/keys/a")
    log_in(page)
    see_value(page, "saved")
    page.type("textarea.value", "unsaved")
    for user, value in (("root", "unsaved"), ("ann", "saved")):
        page.click("Log out")
        page.see("This cluster requires authentication", "dialog")
        log_in(page, user, user[0])
        see_value(page, value)


@pytest.mark.petcd(users={"root": "r"})
def test_the_page_is_not_live_after_its_login_has_ended(
    page: Browser, petcd_server: petcd.Server
) -> None:
    page.go(f"{petcd_server.endpoint}/console/#/keys")
    log_in(page)
    page.see("live", ".state")
    with petcd_server.client() as root:
        page.run("return import('/console/api.js').then(({ call }) => call('console/api/logout'))")
        page.see("login expired", ".state")
        root["meanwhile"] = "1"
    page.click("Log in")
    log_in(page)
    page.see("live", ".state")
    see_rows(page, "meanwhile")
