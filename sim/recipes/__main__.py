"""Runs recipe simulations for consecutive seeds."""

import sys

from sim.recipes.play import played


def main(first: str = "1", count: str = "10", duration_s: str = "60") -> None:
    """Run `count` seeds starting at `first`, each with `duration_s` simulated seconds of faults."""
    for seed in range(int(first), int(first) + int(count)):
        seen = played(seed, float(duration_s))
        print(f"seed {seed}:", ", ".join(f"{number} {what}" for what, number in seen.items()))


if __name__ == "__main__":
    main(*sys.argv[1:])
