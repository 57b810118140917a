"""How long a simple token is valid."""

import pytest

from petcd.core.auth import simple_tokens
from petcd.core.auth.simple_tokens import SimpleTokens


def test_a_token_expires_a_while_after_its_last_use() -> None:
    tokens = SimpleTokens(ttl_s=300.0)
    token = tokens.assign("ann", "abc", 7, 0.0)
    assert token == "abc.7"
    assert tokens.user_of(token, 299.0) == "ann"
    assert tokens.user_of(token, 598.0) == "ann"
    assert tokens.user_of(token, 898.0) is None


def test_the_tokens_of_a_user_are_invalidated_together_and_later_tokens_are_valid() -> None:
    tokens = SimpleTokens()
    old = [tokens.assign("ann", "abc", index, 0.0) for index in (1, 2)]
    others = tokens.assign("bob", "def", 3, 0.0)
    tokens.drop_user("ann")
    new = tokens.assign("ann", "abc", 4, 0.0)
    assert [tokens.user_of(token, 1.0) for token in (*old, others, new)] == [
        *(None, None, "bob", "ann")
    ]


def test_an_entry_without_letters_makes_no_token_that_could_be_guessed() -> None:
    tokens = SimpleTokens()
    assert tokens.assign("ann", "", 7, 0.0) == ""
    assert tokens.user_of(".7", 0.0) is None and tokens.user_of("", 0.0) is None


def test_a_token_is_also_valid_with_etcds_index_until_it_is_dropped() -> None:
    tokens = SimpleTokens()
    tokens.assign("ann", "abc", 10, 0.0)
    assert tokens.user_of("abc.9", 0.0) == "ann"
    for wrong in ("abc.8", "abc.11", "abd.9", "abc", "abc.", "abc.²", "abc." + "9" * 5000):
        assert tokens.user_of(wrong, 0.0) is None
    tokens.drop_user("ann")
    assert tokens.user_of("abc.9", 0.0) is None


def test_the_oldest_tokens_are_evicted_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simple_tokens, "TOKENS_MAX", 3)
    tokens = SimpleTokens(ttl_s=10.0)
    made = [tokens.assign("ann", letters, index, 0.0) for index, letters in enumerate("abcd")]
    assert len(tokens) == 3 and tokens.user_of(made[0], 0.0) is None
    tokens.assign("ann", "abc", 9, 10.0)
    assert len(tokens) == 1


@pytest.mark.parametrize("token", ["abc.7", "abc.6"], ids=["petcd's form", "etcd's form"])
def test_the_ttl_starts_when_the_last_stream_ends(token: str) -> None:
    tokens = SimpleTokens(ttl_s=300.0)
    tokens.hold(token, 0.0)  # on a member that has not applied the login yet
    tokens.assign("ann", "abc", 7, 0.0)
    tokens.assign("bob", "def", 8, 0.0)
    tokens.hold(token, 0.0)
    tokens.release(token, 0.0)
    tokens.assign("bob", "ghi", 9, 1000.0)
    assert len(tokens) == 2
    tokens.release(token, 2000.0)
    assert tokens.user_of(token, 2299.0) == "ann"
    assert tokens.user_of(token, 2599.0) is None


def test_a_stream_keeps_no_expired_or_invalidated_token_valid() -> None:
    tokens = SimpleTokens(ttl_s=300.0)
    expired, dropped = tokens.assign("ann", "abc", 1, 0.0), tokens.assign("bob", "def", 2, 0.0)
    tokens.hold(dropped, 0.0)
    tokens.drop_user("bob")
    assert tokens.user_of(dropped, 1.0) is None
    tokens.hold(expired, 300.0)
    assert tokens.user_of(expired, 300.0) is None
