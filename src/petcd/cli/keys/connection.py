"""Connects the key commands to the cluster that the global flags name."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

from petcd.cli.ctl.session import Session
from petcd.client.blocking.channel import Channel
from petcd.client.v2 import cluster as v2
from petcd.client.v2.keys import Keys
from petcd.tools.keys.cluster import LATER_TIMEOUT_S, Cluster


@contextmanager
def open_keys(session: Session) -> Iterator[Keys]:
    """Open a v2 keys API client for `--endpoints`. Raises CommandError."""
    parsed = [session.parsed(text) for text in session.endpoint_texts]
    tls = session.tls_for(parsed, "http/1.1")
    user = session.credentials
    urls = [each.text if "://" in each.text else _url(each.text, each.tls) for each in parsed]
    settings = v2.Settings(
        dial_timeout_s=session.flags.seconds("dial-timeout"),
        credentials=None if user is None else (user.user, user.current_password()),
        tls=None if tls is None else lambda: tls,
    )
    with closing(v2.Cluster(urls, settings)) as cluster:
        yield Keys(cluster)


def _url(text: str, tls: bool) -> str:
    return f"http{'s' if tls else ''}://{text}"


def open_cluster(session: Session, channel: Channel | None = None) -> Cluster:
    """Connect through `channel`, or to `--endpoints`. Raises CommandError or ClientError."""
    timeout_s = session.timeout_s
    later_s = timeout_s if "command-timeout" in session.flags.given else LATER_TIMEOUT_S
    return Cluster(channel or session.channel, timeout_s, later_timeout_s=later_s)
