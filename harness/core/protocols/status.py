"""Invariants over the status that nodes report about themselves (`Target.node_status`).

A history shows what clients saw. A status can show a broken rule of the protocol before any client notices, and name that rule.

An invariant is stored with the run as a `Rule`, which is plain data. A user's function is called during the run, and its results are stored
with the samples. So checking a run again needs none of the target's code.

Two fields of a status have a fixed meaning:

    boot   differs after each restart of the node: its pid, its start time, or the number of the connection that answered
    group  the replication group, in a system that has several; only nodes of the same group are compared
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.status import Rule

BOOT, GROUP = "boot", "group"


class StatusSample(msgspec.Struct, omit_defaults=True):
    """One call of `Target.node_status`.

    node             the node's name
    asked, answered  the status was read between these times, in ns since the start of the run
    status           its fields; None if the node did not answer
    held             name of an invariant with a function of the user -> what that returned
    """

    node: str
    asked: int
    answered: int
    status: dict[str, Any] | None = None
    held: dict[str, bool] = {}


class StatusInvariant:
    """The base class of the invariants that `Target.status_invariants` returns. Some take these flags:

    durable  the node reports a value only after it has synced it to disk, so the invariant also holds across restarts
    atomic   the fields are read together. Otherwise they count only if two samples in a row agree on all of them.

    A status should have a field `boot`, which changes each time the node starts. Without it, a value that goes back gives UNKNOWN, since
    the node might have restarted unseen. With several replication groups, add a field `group`. A rule skips a status in which one of its
    fields is None, as a vote must be until the node has voted.

    After a fault that takes data away, some rules no longer apply, and the verdict says so. Runs by URL and crash sweeps take no samples.
    """

    def __init__(self, rule: Rule, test: Callable[..., Any] | None = None) -> None:
        if not all(isinstance(text, str) and text for text in (rule.name, *rule.fields)):
            problem = f"{type(self).__name__} takes its name and the names of fields as text, but got {[rule.name, *rule.fields]}"
            raise UsageError(problem, way_out="see docs/guides/write-a-target.md#look-inside-the-nodes")
        self.rule, self.test = rule, test


class NeverDecreases(StatusInvariant):
    """A number, such as a term or a commit index, does not go back while a node runs. With `durable`, not even when it restarts."""

    def __init__(self, field: str, *, durable: bool = False) -> None:
        super().__init__(Rule("never-decreases", f"{field} never decreases", (field,), bool(durable), atomic=True))


class OneVotePerTerm(StatusInvariant):
    """A node votes for at most one candidate in a term. The field `vote` is None until it has voted."""

    def __init__(self, term: str = "term", vote: str = "vote", *, durable: bool = False, atomic: bool = False) -> None:
        super().__init__(Rule("one-vote", f"one {vote} per {term}", (term, vote), bool(durable), bool(atomic)))


class OneLeaderPerTerm(StatusInvariant):
    """At most one node is ever the leader of a term. The field `is_leader` is True or False."""

    def __init__(self, term: str = "term", is_leader: str = "is_leader", *, atomic: bool = False) -> None:
        super().__init__(Rule("one-leader", f"one leader per {term}", (term, is_leader), atomic=bool(atomic)))


class SameStateAtIndex(StatusInvariant):
    """Samples with an equal `index` have an equal `state`, on any node and at any time. The index must count only committed entries."""

    def __init__(self, index: str = "applied", state: str = "hash", *, atomic: bool = False) -> None:
        super().__init__(Rule("same-state", f"equal {state} at equal {index}", (index, state), atomic=bool(atomic)))


class Holds(StatusInvariant):
    """A function is true of every status. Its parameters name the fields: `lambda commit, last_index: commit <= last_index`."""

    def __init__(self, name: str, test: Callable[..., bool], *, atomic: bool = False) -> None:
        fields = _list_parameters(test)
        if not fields:
            raise UsageError(
                f"the invariant {name!r} needs a function with a parameter for each field that it reads",
                way_out="for example: lambda commit, last_index: commit <= last_index",
            )
        super().__init__(Rule("holds", name, fields, atomic=bool(atomic)), test)


class HoldsOverTime(StatusInvariant):
    """A function is true of each two successive values of a field on one node: `lambda before, after: set(before) <= set(after)`."""

    def __init__(self, name: str, field: str, test: Callable[[Any, Any], bool], *, durable: bool = False) -> None:
        if len(_list_parameters(test)) != 2:
            raise UsageError(
                f"the invariant {name!r} needs a function of two values", way_out="for example: lambda before, after: before <= after"
            )
        super().__init__(Rule("holds-over-time", name, (field,), bool(durable), atomic=True), test)


def _list_parameters(test: Any) -> tuple[str, ...]:
    """Return the names of a function's required positional parameters; () for anything that cannot be called with just those."""
    if not callable(test) or inspect.iscoroutinefunction(test):
        return ()
    required = [parameter for parameter in inspect.signature(test).parameters.values() if parameter.default is parameter.empty]
    if any(parameter.kind not in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD) for parameter in required):
        return ()
    return tuple(parameter.name for parameter in required)


def explain_wrong_type(rule: Rule, status: Mapping[str, Any]) -> str:
    """Return why a rule cannot use the fields of a status to which it applies, or "". As text, "10" would be less than "9"."""
    field = rule.fields[-1]
    value = status[field]
    if rule.kind == "never-decreases" and (isinstance(value, bool) or not isinstance(value, int | float)):
        return f"{field} must be a number"
    if rule.kind == "one-leader" and not isinstance(value, bool):
        return f"{field} must be True or False"
    if rule.kind == "one-vote" and (value == "" or value is False or (isinstance(value, int) and value < 0)):
        return f"{field} must be None until the node has voted"
    return ""
