"""Lists the unreached places, each with its reason from `reasons.toml` if it has one."""

import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path

from sim.reach.measurement import modules
from sim.reach.places import Missing, Place, places_of

Reasons = Mapping[tuple[str, str], str]


def load_reasons() -> Reasons:
    """Return the reasons by module and place. Each ends with the test that executes the place."""
    text = Path(__file__).with_name("reasons.toml").read_text(encoding="utf-8")
    reasons = {}
    for group in tomllib.loads(text).get("unreached", ()):
        reason = group.pop("reason")
        for module, tests in group.items():
            for key, test in tests.items():
                reasons[module, key] = f"{reason} ({test or 'no test'})"
    return reasons


def _places(missing: Mapping[str, Missing]) -> Iterator[tuple[str, Place]]:
    for module, path in modules().items():
        if module in missing:
            for place in places_of(path.read_text(encoding="utf-8"), missing[module]):
                yield module, place


def stale_keys(reasons: Reasons) -> set[tuple[str, str]]:
    """Return the keys that name no place in the source."""
    places = _places({module: Missing() for module, _ in reasons})
    return set(reasons) - {(module, place.key) for module, place in places}


def report_lines(missing: Mapping[str, Missing], reasons: Reasons) -> Iterator[str]:
    """Yield the report. Its last line has the totals."""
    places = list(_places(missing))
    unreached = [(module, place) for module, place in places if not place.is_reached]
    explained, unexplained = [], []
    for module, place in unreached:
        if not place.is_implied:
            line = f"  {module}:{place.line} {place.key}"
            if reason := reasons.get((module, place.key)):
                explained.append(f"{line}  # {reason}")
            else:
                unexplained.append(line)
    disproved = set(reasons) - {(module, place.key) for module, place in unreached}
    for title, lines in (
        ("not reached, with a reason", explained),
        ("not reached, unexplained", unexplained),
        ("reached, so remove from reasons.toml", [f"  {m} {key}" for m, key in sorted(disproved)]),
    ):
        if lines:
            yield from ("", f"{title}:", *lines)
    reached = len(places) - len(unreached)
    yield (
        f"\nreached {reached} of {len(places)} functions, statements and branches "
        f"({reached / len(places):.1%}); the rest is in {len(explained)} places with a reason "
        f"and {len(unexplained)} unexplained places"
    )
