"""Placeholders are told apart from real passwords."""

import random
import string

import pytest

from petcd.base.placeholders import is_placeholder

PLACEHOLDERS = r"""${ETCD_ROOT_PASSWORD} | ${pw} | ${PW:-x} | $${PW} | ${{ secrets.ETCD }} | "${PW}"
$(ROOT_PASSWORD) | $(cat /run/pw) | `cat pw` | $PW | $ROOT_PASSWORD | $password | $env:PASSWORD
'$PW' | \$PW | prod-${SECRET} | prod-$ROOT_PW | <no value> | a-<no value> | <nil> | %!s(MISSING)
{{ .Values.auth.password }} | {{pw}} | {% pw %} | <%= @pw %> | #{pw} | #{PW}# | %{pw} | ((pw))
%PASSWORD% | %(pw)s | %s | @PW@ | __PW__ | <password> | <your root password here> | {password}
<path:secret/etcd#root> | vault:secret/etcd#root | op://prod/etcd/root | ref+vault://etcd
ENC[AES256_GCM,data:aa] | null | None | undefined | [object Object] | ''"""


@pytest.mark.parametrize("text", PLACEHOLDERS.replace("\n", " | ").split(" | "))
def test_a_placeholder_is_recognized(text):
    assert is_placeholder(text)


@pytest.mark.parametrize(
    "text", ["", "pa$$word", "$ecret", "$3cr3t!", "a{b}c", "100%", "P@ss@1", "<3you>", "nullable"]
)
def test_a_chosen_password_is_no_placeholder(text):
    assert not is_placeholder(text)


def test_generated_passwords_are_rarely_placeholders():
    chance, characters = random.Random(1), string.ascii_letters + string.digits + string.punctuation
    passwords = ("".join(chance.choices(characters, k=24)) for _ in range(10_000))
    assert sum(map(is_placeholder, passwords)) <= 2
