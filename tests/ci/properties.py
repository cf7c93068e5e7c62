"""The settings of all property-based tests, which make Hypothesis draw the same examples in every run."""

from __future__ import annotations

from hypothesis import settings
from hypothesis.internal.conjecture import providers

# Hypothesis also draws the constants of all our imported modules. That makes the examples depend on which tests ran before, and its search
# for them takes ten seconds in each process. It has no setting for this.
providers.is_local_module_file = lambda path: False


def with_examples(count: int) -> settings:
    """Return the decorator that gives a test this many examples."""
    return settings(max_examples=count, deadline=None, derandomize=True)
