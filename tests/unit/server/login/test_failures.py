"""The counts of failed logins."""

import sys

from petcd.server.login.failures import Failures


def test_a_failed_login_is_counted_without_retaining_the_user_name():
    failures, name = Failures(), "".join(["long"] * 1000)
    references = sys.getrefcount(name)
    delays_s = [failures.add("10.0.0.1", name, 0.0)[0] for _ in range(10)]
    assert delays_s[-1] > delays_s[0] and sys.getrefcount(name) == references
