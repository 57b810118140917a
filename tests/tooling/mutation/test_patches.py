"""A patch applies wherever its place is unambiguous, and is otherwise reported as stale."""

from pathlib import Path

import pytest

from devtools.mutation.mutant import Mutant, MutationError
from devtools.mutation.patches import read_patch, record
from sim.setups import setups_of

ROOT = Path(__file__).resolve().parents[3]
HEADER = "A description.\n\n--- a/src/m.py\n+++ b/src/m.py\n"
REPLACE = HEADER + "@@ -1,3 +1,3 @@\n a\n-b\n+B\n c\n"
INSERT = HEADER + "@@ -1,2 +1,3 @@\n a\n+B\n c\n"
TWO_CHANGES = HEADER + "@@ -1,3 +1,2 @@\n-a\n b\n-c\n+C\n"


def patched(root: Path, patch: str, lines: str) -> Mutant:
    """Each item of `lines` is a line of the source file."""
    (root / "src").mkdir()
    (root / "src/m.py").write_text("".join(f"{line}\n" for line in lines))
    (root / "m.patch").write_text(patch)
    return read_patch(root / "m.patch", root)


@pytest.mark.parametrize(
    ("patch", "before", "after"),
    [
        (REPLACE, "abc", "aBc"),
        (REPLACE, "xxabc", "xxaBc"),
        (REPLACE, "xbc", "xBc"),
        (REPLACE, "abcabc", "aBcabc"),
        (REPLACE.replace("m.py", "n.py"), "abc", "aBc"),
        (REPLACE, "abxabc", "abxaBc"),
        (INSERT, "axac", "axaBc"),
        (TWO_CHANGES, "xabc", "xbC"),
    ],
)
def test_a_patch_tolerates_moved_lines_and_changed_context(tmp_path, patch, before, after):
    assert patched(tmp_path, patch, before).sources["src/m.py"].split() == list(after)


@pytest.mark.parametrize(
    ("patch", "lines", "message"),
    [
        (REPLACE, "axc", "stale: its change of line 2 matches nothing"),
        (REPLACE, "xabcabc", "stale.* matches 2 places"),
        (INSERT, "axc", "stale.* matches 2 places"),
        (REPLACE, "xby", "stale.* matches nothing"),
        (INSERT, "xy", "stale.* matches nothing"),
        (REPLACE.replace("m.py", "n.py"), "abx", "stale: src/n.py does not exist"),
        (REPLACE.replace("m.py", "../m.py"), "abc", "only existing files in src/"),
        (REPLACE.removesuffix(" c\n"), "abc", "shorter than its header"),
        (REPLACE + "+d\n", "abc", "longer than its header"),
        ("Runs: typo --seeds 2\n" + REPLACE, "abc", "expected `Runs: SUITE"),
        ("Runs: cluster --seeds 2 --typo 1\n" + REPLACE, "abc", "unknown option --typo"),
        ("only prose", "abc", "no changes"),
    ],
)
def test_a_patch_that_does_not_apply_is_an_error(tmp_path, patch, lines, message):
    with pytest.raises(MutationError, match=message):
        patched(tmp_path, patch, lines)


def test_recording_replaces_the_runs_and_keeps_the_change(tmp_path):
    before = patched(tmp_path, "Caught by: cluster 1\n" + REPLACE, "abc")
    record(tmp_path / "m.patch", ["cluster 2", "backups 3"])
    after = read_patch(tmp_path / "m.patch", tmp_path)
    assert after == before._replace(caught_by=("cluster 2", "backups 3"))


@pytest.mark.parametrize("name", sorted(each.name for each in ROOT.glob("sim/mutations/*.patch")))
def test_every_checked_in_patch_applies(name):
    mutant = read_patch(ROOT / "sim/mutations" / name, ROOT)
    for path, source in mutant.sources.items():
        compile(source, path, "exec")
    for run in mutant.runs[:1]:
        setups_of(run.options)
