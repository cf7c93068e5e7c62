"""`splitbrain spec check` and `splitbrain spec replay`.

`spec check` runs TLC on each spec in each position (setting) of its switches, to confirm that the model has an anomaly only without its
pattern. `spec replay` confirms the same for `quorum_store` by replaying TLC's counterexample on real nodes.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.cli.options import parse_key_values
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.experiments import specs


def spec_command(name: str, traces: bool, specs_folder: str) -> int:
    """Print a line for each position. Return 0 if all are as expected, 1 if some are not, and 2 if some are undecided."""
    from rich.console import Console
    from rich.markup import escape

    chosen = specs.read_specs(name, specs_folder)
    java, jar = specs.find_tlc()
    console, codes, undecided = Console(), [0], list[Undecided]()
    for spec in chosen:
        console.print(f"[bold]{spec.name}[/]: {spec.invariant}")
        for position in spec.positions:
            result = specs.run_tlc(spec, specs.resolve_constants(spec, position), java, jar)
            actual = "violated" if result.broken else "holds"
            statistics = f"{result.states} states, {result.seconds:.1f} s" + (f", {len(result.steps)} steps" if result.broken else "")
            if result.error:
                console.print(f"  [yellow]undecided[/]  {position.name}: {escape(result.error)}", highlight=False)
                codes.append(2)
                undecided.append(Undecided(result.error))
                continue
            as_expected = result.broken == position.broken
            codes.append(0 if as_expected else 1)
            mark = "[green]as expected[/]" if as_expected else "[red]NOT as expected[/]"
            console.print(f"  {mark}  {position.name}: {actual} ({statistics})", highlight=False)
            if traces and result.broken:
                for line in specs.format_counterexample(result.steps):
                    console.print("    " + line, highlight=False, markup=False, soft_wrap=True)
    if undecided:
        print(describe_undecided(undecided, len(codes) - 1, "configuration"))
    return 1 if 1 in codes else max(codes)


def replay_command(name: str, position: str, constants: Sequence[str], store: str, specs_folder: str) -> int:
    """Replay each counterexample. Return 0 if the anomaly occurs only without the pattern, 1 if not, and 2 without a verdict."""
    from rich.console import Console

    from splitbrain.harness.experiments.spec_replay import replay

    spec = specs.read_specs(name, specs_folder)[0]
    broken = [candidate for candidate in spec.positions if candidate.broken]
    chosen = [candidate for candidate in broken if not position or candidate.name == position]
    if not chosen:
        available = ", ".join(repr(candidate.name) for candidate in broken)
        raise UsageError(f"{spec.name} has no configuration {position!r} with a counterexample", way_out=f"available: {available}")
    if len(broken) == len(spec.positions):
        raise UsageError(f"{spec.name} has no configuration in which it holds, to compare with", way_out="add one with broken = false")
    overrides = parse_key_values(list(constants), "-c")
    java, jar = specs.find_tlc()
    console, codes, undecided = Console(soft_wrap=True, highlight=False), [0], list[Undecided]()
    for candidate in chosen:
        console.print(f"[bold]{spec.name}[/], {candidate.name}")
        outcome = replay(spec, candidate, overrides, java, jar, store)
        console.print("  " + "\n  ".join(outcome.lines), markup=False)
        codes.append(outcome.code)
        undecided += [outcome.undecided] if outcome.undecided else []
    if undecided:
        print(describe_undecided(undecided, len(chosen), "replay"))
    return 1 if 1 in codes else max(codes)
