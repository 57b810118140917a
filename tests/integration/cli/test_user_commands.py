"""`etcdctl user add` and `user passwd`: where the password comes from."""

import subprocess
import sys

import pytest

from petcd.client import methods
from petcd.wire.auth import (
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserAddResponse,
    AuthUserChangePasswordRequest,
    AuthUserChangePasswordResponse,
)

ASKED = "Password of u: \n"
ASKED_TWICE = ASKED + "Type password of u again for confirmation: \n"


@pytest.fixture
def user(serve, etcdctl):
    """`user("add", ...)` runs it; `user.asked` are the requests that reached the server."""
    asked: list = []

    def add(call, body: bytes) -> None:
        asked.append(AuthUserAddRequest.decode(body))
        call.reply(AuthUserAddResponse().encode())

    def change(call, body: bytes) -> None:
        asked.append(AuthUserChangePasswordRequest.decode(body))
        call.reply(AuthUserChangePasswordResponse().encode())

    def log_in(call, body: bytes) -> None:
        asked.append(AuthenticateRequest.decode(body))
        call.reply(AuthenticateResponse(token="t").encode())

    server = serve().unary(methods.USER_ADD, add).unary(methods.AUTHENTICATE, log_in)
    server.unary(methods.USER_CHANGE_PASSWORD, change).start()

    def run(*words: str, stdin: bytes = b""):
        return etcdctl("user", *words, stdin=stdin, ENDPOINTS=server.endpoint.text)

    run.asked, run.endpoint = asked, server.endpoint.text
    return run


@pytest.mark.parametrize(
    ("words", "stdin", "name", "password", "prompts"),
    [
        (("u",), b"pw\npw\n", "u", "pw", ASKED_TWICE),
        (("u",), b" a b \r\na b\n", "u", "a b", ASKED_TWICE),
        (("u", "--interactive=false"), b"  two words\n", "u", "two words", ""),
        (("u", "--interactive=false"), "a b\r\n".encode("utf-8-sig"), "u", "a b", ""),
        (("u", "--interactive=false"), "a b\r\n".encode("utf-8-sig"), "u", "a b", ""),
        (("u", "--interactive=false"), b"\nlater\n", "u", "later", ""),
        (("u", "--interactive=false"), b"pw\n\npw\n \n", "u", "pw", ""),
        (("u",), "pw\r\npw\r\n".encode("utf-8-sig"), "u", "pw", ASKED_TWICE),
        (("u:p:q",), b"", "u", "p:q", ""),
        (("u:x", "--new-user-password=pw"), b"", "u:x", "pw", ""),
        (("u:x", "--no-password", "--new-user-password=pw"), b"", "u:x", "", ""),
    ],
)
def test_a_new_users_password_is_typed_read_or_given(
    user, words, stdin, name, password, prompts
) -> None:
    ran = user("add", *words, stdin=stdin)
    assert (ran.code, ran.out, ran.err) == (0, f"{prompts}User {name} created\n", "")
    (request,) = user.asked
    assert (request.name, request.password) == (name, password)
    assert request.options.no_password == ("--no-password" in words)


@pytest.mark.parametrize(
    ("command", "stdin", "complaint", "prompts"),
    [
        ("add", b"pw\nother\n", "given passwords are different", ASKED_TWICE),
        ("passwd", b"pw\n", "given passwords are different", ASKED_TWICE),
        ("add", b"\n\n", "empty password", ASKED),
        ("passwd", b"", "empty password", ASKED),
    ],
)
def test_a_password_must_be_typed_twice_before_anything_is_changed(
    user, command, stdin, complaint, prompts
) -> None:
    ran = user(command, "u", stdin=stdin)
    assert (ran.code, ran.out, ran.err) == (128, prompts, f"Error: {complaint}\n")
    assert not user.asked


@pytest.mark.parametrize(
    ("api", "words", "stdin"),
    [
        ("3", ("add", "u:"), b""),
        ("3", ("add", "u", "--new-user-password= "), b""),
        ("3", ("add", "u", "--interactive=false"), b""),
        ("3", ("passwd", "u", "--interactive=false"), b" \n"),
        ("2", ("add", "u:"), b""),
        ("2", ("passwd", "u"), b"\n"),
    ],
)
def test_an_empty_password_is_rejected(user, etcdctl, api, words, stdin) -> None:
    flags = ["--no-sync"] if api == "2" else []
    ran = etcdctl(*flags, "user", *words, stdin=stdin, API=api, ENDPOINTS=f"http://{user.endpoint}")
    assert ran.code and "empty password" in ran.err and not user.asked


def test_a_changed_password_is_sent(user) -> None:
    ran = user("passwd", "u", stdin=b"new\nnew\n")
    assert (ran.code, ran.out) == (0, ASKED_TWICE + "Password updated\n")
    assert user.asked == [AuthUserChangePasswordRequest(name="u", password="new")]


def test_a_name_that_is_not_text_is_sent_as_it_is(user) -> None:
    ran = user("add", "\udcff:pw")
    assert (ran.code, ran.out) == (0, "User \udcff created\n")
    assert user.asked[0].encode().startswith(b"\x0a\x01\xff")


@pytest.mark.parametrize("words", [("add", "u:${PW}"), ("passwd", "u", "--interactive=false")])
def test_a_placeholder_as_a_password_is_used_with_a_warning(user, words) -> None:
    ran = user(*words, stdin=b"${PW}\n")
    assert (ran.code, user.asked[0].password) == (0, "${PW}")
    assert "looks like a placeholder" in ran.err


SEVERAL_LINES = [
    b'{\n\t"data": "ENC[c2FtcGxl]"\n}\n',
    b"# a comment\r\n\r\nsecret",
    b"# a comment\rsecret\r",
    b"# a comment\rsecret\n",
    "# a comment\nsecret\n".encode("utf-8-sig"),
]


@pytest.mark.parametrize("command", ["add", "passwd"])
@pytest.mark.parametrize("stdin", SEVERAL_LINES)
def test_a_file_of_several_lines_is_not_a_password(user, etcdctl, command, stdin) -> None:
    ran = user(command, "u", "--interactive=false", stdin=stdin)
    assert (ran.code, ran.out, user.asked) == (128, "", [])
    assert "several lines" in ran.err and "secret" not in ran.err
    words = ("--no-sync", "user", command, "u")
    ran = etcdctl(*words, stdin=stdin, API="2", ENDPOINTS=f"http://{user.endpoint}")
    assert ran.code == 1 and "several lines" in ran.err


def test_the_login_password_may_follow_the_new_password(user) -> None:
    ran = user("passwd", "u", "--interactive=false", "--user=root", stdin=b"new\nlogin\n")
    assert (ran.code, [request.password for request in user.asked]) == (0, ["login", "new"])


def test_a_pipe_may_stay_open_after_the_password(user) -> None:
    words = f"--endpoints={user.endpoint} user passwd u --interactive=false".split()
    command = [sys.executable, "-m", "petcd.cli.etcdctl", *words]
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as process:
        process.stdin.write(b"new\n")
        assert process.wait(60) == 0
    assert user.asked[0].password == "new"
