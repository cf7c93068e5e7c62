"""Helpers for the tests of generators: they simulate a generator and return its history in a form short enough to assert in full."""

from splitbrain.harness.core.generators.simulate import SECOND, perfect, quick, simulate
from splitbrain.harness.core.op import INVOKE, Op


def done_after(ns, type_="ok"):
    """Return a function that completes every op after this many ns."""

    def complete(op):
        return Op(-1, op.time + ns, op.process, type_, op.f, op.value, None, op.node, op.ext)

    return complete


def a(f="a", value=None, **more):
    """Return the mapping for an op."""
    return {"f": f, "value": value, **more}


def numbered(f="a"):
    """Yield ops with the values 0, 1, 2, ... forever."""
    n = 0
    while True:
        yield {"f": f, "value": n}
        n += 1


def invocations(generator, complete=perfect, **more):
    """Return (time, process, f) of each invocation."""
    return [(op.time, op.process, op.f) for op in simulate(generator, complete, **more) if op.type == INVOKE]


def values(generator, complete=perfect, **more):
    """Return (f, value) of each invocation."""
    return [(op.f, op.value) for op in simulate(generator, complete, **more) if op.type == INVOKE]


def fs(generator, complete=perfect, **more):
    """Return the f of all invocations as one string. Every f in these tests is a single letter."""
    return "".join(op.f for op in simulate(generator, complete, **more) if op.type == INVOKE)


def lines(generator, complete=perfect, **more):
    """Return (time, process, type, f) of each invocation and completion."""
    return [(op.time, op.process, op.type, op.f) for op in simulate(generator, complete, **more)]


__all__ = ["SECOND", "a", "done_after", "fs", "invocations", "lines", "numbered", "perfect", "quick", "simulate", "values"]
