"""Counterexamples recorded from TLC, so that tests need not run it. {0}, {1}, ... stand for the model's nodes."""

from splitbrain.harness.experiments import specs

STALE_READ = ("Write", 'Join("writer", 1, {0})', "Written", "Read(r1)", "Get(r1, {1})", "Return(r1)")
TWO_READS = ("Write", 'Join("writer", 1, {0})', "Read(r1)", "Get(r1, {0})", "Get(r1, {1})", "Return(r1)")
TWO_READS += ("Read(r2)", "Get(r2, {1})", "Get(r2, {2})", "Return(r2)")
SLOW_CLOCK = ("Write(1, 2)", "Join(1, {0})", "Join(1, {1})", "Done(1)", "Write(2, 1)", "Join(2, {0})", "Join(2, {1})", "Done(2)")
MISSED = ("Leave({0})", "Write({1})", "Return({0})")
EXPIRED = (*MISSED, "Expire({1})")
OVERWRITTEN = ("Read({0})", "Read({1})", "Append_({0})", "Append_({1})")
BACK_TO_LIFE = ("Leave({0})", "Remove({1})", "Tick", "Tick", "Return({0})", "Forget({1})", "Repair({0}, {1})", "Read({0})")
TWO_HOLDERS = ("GoesWrong({0}, -1)", "Acquire({0})", "Tick", "Tick", "Tick", "Tick", "Tick", "Acquire({1})", "Holds({0})")


def parse_actions(spec, *actions, nodes=("n1", "n2", "n3")):
    """Parse action strings into steps of a spec. A state has only `last`, the step's number, since replay tables need unique values."""
    names = specs.find_action_parameters(spec.file(".tla").read_text())
    steps = [specs.Step("", {})]
    for text in actions:
        action, _, given = text.format(*nodes).rstrip(")").partition("(")
        values = [value.strip().strip('"') for value in given.split(",")] if given else []
        steps.append(specs.Step(action, {"last": str(len(steps))}, dict(zip(names[action], values, strict=True))))
    return steps
