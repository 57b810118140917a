"""The simulator lowers size limits, also in compiled modules."""

import ast
import inspect
from pathlib import Path

from petcd.base import steps
from petcd.core.mvcc import range as ranges
from petcd.core.mvcc import sorted_keys, walk
from sim.small_sizes import SERVER_SIZES, SIZES, small_sizes


def test_no_lowered_limit_is_final_which_mypyc_would_inline() -> None:
    for module, name in SIZES | SERVER_SIZES:
        statements = ast.parse(Path(inspect.getfile(module)).read_text()).body
        plain = [each.targets[0] for each in statements if isinstance(each, ast.Assign)]
        assert name in map(ast.unparse, plain), (module, name)


def test_a_limit_is_lowered_where_it_is_imported_and_restored_afterwards() -> None:
    before = ranges.STEP_KEYS, ranges.FEW_KEYS, sorted_keys.FEW_KEYS
    with small_sizes(1):
        assert ranges.STEP_KEYS == walk.STEP_KEYS < steps.STEP_KEYS == before[0]
        assert ranges.FEW_KEYS == walk.FEW_KEYS < before[1]
        assert sorted_keys.FEW_KEYS in SIZES[sorted_keys, "FEW_KEYS"]
    assert before == (ranges.STEP_KEYS, ranges.FEW_KEYS, sorted_keys.FEW_KEYS)
