"""Which mutants are generated, and how they are identified and sampled."""

from pathlib import Path

from devtools.mutation.generator import all_sites, equivalent_mutants, sample, sites

ROOT = Path(__file__).resolve().parents[3]
SOURCE = '''\
def f(r, a):
    """A docstring."""
    assert a > 0
    if r.logger.level <= 1:
        r.logger.info("text")
    b = 0
    if a < 3:
        b = 1
    elif "é" and a == 4:
        r.log.append(a)
    return b
'''


def test_logic_is_mutated_but_not_logging_assertions_or_docstrings(tmp_path):
    (tmp_path / "m.py").write_text(SOURCE)
    changed = [
        (site.node.lineno, line.strip())
        for site in sites("m.py", SOURCE)
        for line in site.mutant(tmp_path).sources["m.py"].splitlines()
        if line not in SOURCE.splitlines()
    ]
    assert changed == [
        (7, "if not (a < 3):"),
        (7, "if a <= 3:"),
        (8, "pass"),
        (9, "elif not ('é' and a == 4):"),
        (9, 'elif "é" and a != 4:'),
        (10, "pass"),
    ]


def test_a_sample_depends_on_the_seed_but_not_on_line_numbers():
    def ids(source: str, seed: int) -> list[str]:
        return [site.id for site in sample(list(sites("m.py", source)), 3, seed)]

    assert ids(SOURCE, 1) == ids("import os\n" + SOURCE, 1) != ids(SOURCE, 2)


def test_every_mutant_that_is_listed_as_equivalent_still_exists():
    ids = {site.id for site in all_sites(ROOT)}
    assert {id: why for id, why in equivalent_mutants(ROOT).items() if id not in ids} == {}
