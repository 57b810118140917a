"""`etcdctl user add` and `user passwd`: where the password comes from."""

import pytest

from petcd.client import methods
from petcd.wire.auth import (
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

    server = serve().unary(methods.USER_ADD, add)
    server.unary(methods.USER_CHANGE_PASSWORD, change).start()

    def run(*words: str, stdin: bytes = b""):
        return etcdctl("user", *words, stdin=stdin, ENDPOINTS=server.endpoint.text)

    run.asked = asked
    return run


@pytest.mark.parametrize(
    ("words", "stdin", "name", "password", "prompts"),
    [
        (("u",), b"pw\npw\n", "u", "pw", ASKED_TWICE),
        (("u",), b" a b \r\na b\n", "u", "a b", ASKED_TWICE),
        (("u", "--interactive=false"), b"  two words\n", "u", "two words", ""),
        (("u", "--interactive=false"), "a b\r\n".encode("utf-8-sig"), "u", "a b", ""),
        (("u", "--interactive=false"), "a b\r\n".encode("utf-16"), "u", "a b", ""),
        (("u", "--interactive=false"), b"\nlater\n", "u", "later", ""),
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
