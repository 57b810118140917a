"""A pytest plugin that empties a test file's temporary directories if all of its tests pass.

The members of one phase would otherwise leave more than 10 GB. pytest's own retention policy
deletes after each test, while a file's servers may still run, and then reuses the paths.
"""

import shutil

import pytest

_pending_cleanups = []


@pytest.fixture(scope="module", autouse=True)
def _no_leftover_files(request, tmp_path_factory):
    session, base = request.session, tmp_path_factory.getbasetemp()
    earlier, failures = set(base.iterdir()), session.testsfailed

    def clean_up():
        if session.testsfailed == failures:
            for path in set(base.iterdir()) - earlier:
                if path.is_dir() and not path.is_symlink():
                    shutil.rmtree(path, ignore_errors=True)
                    path.mkdir(exist_ok=True)

    yield
    _pending_cleanups.append(clean_up)


def pytest_runtest_logfinish():
    """Runs after pytest has counted a failed teardown, and does not run after an interrupt."""
    while _pending_cleanups:
        _pending_cleanups.pop()()
