from contextlib import closing

import pytest

from petcd.storage.datadir import DataDir
from tests.support.members.startup_fakes import Peers


@pytest.fixture
def data_dir(tmp_path):
    with closing(DataDir(path=str(tmp_path / "data"))) as directory:
        yield directory


@pytest.fixture
def peers(monkeypatch):
    return Peers(monkeypatch)
