"""A password in a URL appears neither in the log nor in a configuration error."""

import json

import pytest

from petcd.embedded.host_process import HostLog
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger


@pytest.mark.parametrize("password", ["s3cret", "a@b:c/d", 'a"b\\', "a,b", "\xe9"])
def test_the_log_masks_only_the_password(capsys, password):
    def fields(password):
        urls = f"http://a:1,https://ann@example.com:{password}@b:2"
        return {"urls": [urls, "http://c:3"], "user": "ann@example.com"}

    Logger(level="info", style="json", outputs=("stdout",)).info("joining", **fields(password))
    assert json.loads(capsys.readouterr().out).items() >= fields("xxxxx").items()


def test_the_log_of_an_embedded_member_masks_the_password(caplog):
    HostLog("m").warn("joining", url="http://root:s3cret@a:1")
    assert caplog.messages == ["m: joining url=http://root:xxxxx@a:1"]


@pytest.mark.parametrize(
    ("arguments", "environment"),
    [(["--join=http://root:s3cret@a"], {}), ([], {"ETCD_JOIN": "ftp://root:s3cret@a:1"})],
)
def test_the_error_for_an_invalid_url_masks_the_password(arguments, environment):
    with pytest.raises(ConfigError, match="root:xxxxx@a") as raised:
        load_config(arguments, environment)
    assert "s3cret" not in str(raised.value)
