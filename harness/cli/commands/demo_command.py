"""`splitbrain demo`: runs `quorum_store` twice under the same faults, first without and then with a quorum protocol.

A newcomer sees a real anomaly on real processes, and then its absence. Both runs use the local cluster and the same seed, so they get the
same schedule.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.harness.cli.options import check_seed
from splitbrain.harness.store.plan import Plan

TIME_LIMIT_S = 20.0


class Scene(NamedTuple):
    """One run of the demo: its introduction, its target options and its expected verdict."""

    title: str
    options: dict[str, Any]
    promised: bool  # the expected verdict


SCENES = (
    Scene(
        "1. Reads and writes ask one replica each (R=W=1), the last write wins by wall clock. Partitions and clock skew must break it.",
        {"mode": "lww", "r": 1, "w": 1},
        False,
    ),
    Scene(
        "2. The same store under the same schedule as an atomic register (two-phase writes, reads write back). It must hold.",
        {"mode": "abd"},
        True,
    ),
)


def demo_command(store: str, quiet: bool, seed: int) -> int:
    """Run both scenes. Return 0 if both verdicts are as expected, 1 if one is not, and 2 if one is unknown."""
    from splitbrain.harness.experiments.single_run import run_plan
    from splitbrain.harness.report.text import format_run_verdict

    check_seed(seed)
    outcomes = []
    for scene in SCENES:
        print(f"\n{scene.title}\n", flush=True)
        plan = Plan(
            target="quorum_store",
            workload="register",
            nemesis=["partition", "clock"],
            interval=4.0,
            healthy=3.0,
            time_limit=TIME_LIMIT_S,
            seed=seed,
            store=store,
            target_options=dict(scene.options),
        )
        ended = run_plan(plan, quiet)
        if ended.exit_code == 130:
            return 130
        if ended.results is None:
            return ended.exit_code
        print(format_run_verdict(ended.folder, ended.results), flush=True)
        outcomes.append((scene, ended.results.valid))
    return _print_outcomes(outcomes)


def _print_outcomes(outcomes: list[tuple[Scene, Any]]) -> int:
    print()
    all_as_expected = True
    for scene, valid in outcomes:
        actual = {True: "valid", False: "invalid"}.get(valid, "unknown")
        expected = "valid" if scene.promised else "invalid"
        all_as_expected = all_as_expected and valid is scene.promised
        word = "as promised" if valid is scene.promised else "NOT as promised"
        print(f"  {word}: {actual} (promised: {expected})  {scene.title.split('.')[1].strip()}.")
    print("\nNext: splitbrain run etcd --nemesis partition   then your own system: examples/ and README.md")
    if all_as_expected:
        return 0
    return 2 if any(valid == "unknown" for _, valid in outcomes) else 1
