"""Multi-register: several registers, some of which each operation reads and writes atomically.

`txn` has a sequence of micro-ops ["r", k, null] and ["w", k, v], and completes with the values read. `read` and `write` have such
micro-ops too, or an object of keys and values; a read may be invoked with {"x": null} or with a list of keys. Each register starts as null,
unless the setting `initial` names it.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers.linearizable.operations import freeze, show
from splitbrain.checkers.objects.model import Act, Model
from splitbrain.checkers.objects.operations import UNKNOWN
from splitbrain.harness.core.errors import HistoryError, UsageError

READS, WRITES = frozenset({"r", "read"}), frozenset({"w", "write"})


class Effect(NamedTuple):
    """What an act reads from the state before it, and what it writes; `keys` has every key that it uses.

    `possible` is False if the act contradicts itself, for example by not reading its own write.
    """

    reads: dict[Any, Any]
    writes: dict[Any, Any]
    keys: frozenset[Any]
    possible: bool = True


class MultiRegister(Model):
    """The state is the set of (key, value) pairs that are not null. Setting: initial, an object."""

    name: ClassVar[str] = "multi-register"
    fs: ClassVar[frozenset[str]] = frozenset({"txn", "read", "write"})
    silent: ClassVar[frozenset[str]] = frozenset({"write"})

    def __init__(self, initial: dict[str, Any] | None = None) -> None:
        if initial is not None and not isinstance(initial, dict):
            raise UsageError(f"initial = {initial!r}", way_out='give an object of keys and values: {"x": 0}')
        self.initial = frozenset((freeze(key), freeze(value)) for key, value in (initial or {}).items() if value is not None)
        self._initial_keys = {key for key, _ in self.initial}
        self._spellings: dict[str, int | str] = {}  # how the history spells those keys
        self.effects: dict[Act, Effect] = {}

    def admit(self, act: Act, where: str) -> None:
        """Require one of the formats in the module's docstring."""
        effect = _compute_effect(act, where)
        for key in effect.keys:
            if type(key) in (int, str) and str(key) in self._initial_keys and self._spellings.setdefault(str(key), key) != key:
                problem = f'{where}: the history has both the keys {key} and "{key}", and `initial` could mean either'
                raise HistoryError(problem, way_out="give one of them another name")
        self.effects[act] = self._use_initial_names(effect)

    def _use_initial_names(self, effect: Effect) -> Effect:
        """Return the effect with its integer keys spelled as in `initial`. The names in a JSON object are strings."""
        names = {key: str(key) for key in effect.keys if type(key) is int and str(key) in self._initial_keys}
        if not names:
            return effect
        return effect._replace(
            reads={names.get(key, key): value for key, value in effect.reads.items()},
            writes={names.get(key, key): value for key, value in effect.writes.items()},
            keys=frozenset(names.get(key, key) for key in effect.keys),
        )

    def step(self, state: Any, act: Act) -> Iterable[Any]:
        """Return the state after the act's writes, or nothing if its reads contradict the state."""
        effect, values = self._get_effect(act), dict(state)
        if not effect.possible or any(values.get(key) != value for key, value in effect.reads.items()):
            return []
        values.update(effect.writes)
        return [frozenset((key, value) for key, value in values.items() if value is not None)]

    def _get_effect(self, act: Act) -> Effect:
        effect = self.effects.get(act)
        if effect is None:
            effect = self.effects[act] = self._use_initial_names(_compute_effect(act, "op"))
        return effect

    def reads(self, act: Act) -> bool:
        """Return whether the act writes nothing."""
        return not self._get_effect(act).writes

    def tells(self, act: Act) -> bool:
        """Return whether the act read something."""
        return act.result is not UNKNOWN and bool(self._get_effect(act).reads)

    def commute(self, one: Act, other: Act) -> bool:
        """Return whether neither act writes a key that the other one uses."""
        first, second = self._get_effect(one), self._get_effect(other)
        return not (first.writes.keys() & second.keys or second.writes.keys() & first.keys)

    def observes(self, act: Act) -> Iterable[Any]:
        """Return the (key, value) pairs that the act read."""
        return self._get_effect(act).reads.items()

    def needless(self, crashed: Act, observed: frozenset[Any]) -> bool:
        """Return whether nobody read anything that the act wrote."""
        return observed.isdisjoint(self._get_effect(crashed).writes.items())

    def split(self, acts: Sequence[Act]) -> Sequence[Hashable] | None:
        """Label the acts by connected group of registers, using union-find. Groups that no act connects are separate objects."""
        leader: dict[Any, Any] = {}

        def find(key: Any) -> Any:
            while (parent := leader.setdefault(key, key)) != key:
                key = parent
            return key

        touched = [sorted(self._get_effect(act).keys, key=repr) for act in acts]
        for keys in touched:
            for key in keys[1:]:
                leader[find(key)] = find(keys[0])
        return [("registers", find(keys[0])) if keys else ("registers",) for keys in touched]

    def state_text(self, state: Any) -> str:
        """Describe the state, such as `is {x: 1, y: 2}`."""
        return "is " + (
            "{" + ", ".join(f"{show(key)}: {show(value)}" for key, value in sorted(state, key=repr)) + "}" if state else "all null"
        )

    def why_not(self, state: Any, act: Act) -> str:
        """Say which of the values that the act read are not in the state."""
        effect, values = self._get_effect(act), dict(state)
        if not effect.possible:
            return "it did not read its own write"
        wrong = [f"{show(key)} as {show(value)}" for key, value in effect.reads.items() if values.get(key) != value]
        return f"it read {', '.join(wrong)}"


def _compute_effect(act: Act, where: str) -> Effect:
    if act.f == "txn" or _has_micro_ops(act.argument) or _has_micro_ops(act.result):
        completed = None if act.result is UNKNOWN else _parse_micro_ops(act.result, where)
        invoked = completed or [] if act.f == "read" and act.argument is None else _parse_micro_ops(act.argument, where)
        if completed is not None and (
            len(completed) != len(invoked) or any(asked not in (given, (*given[:2], None)) for asked, given in zip(invoked, completed))
        ):
            raise HistoryError(
                f"{where}: the micro-ops of its completion differ from those of its invocation",
                way_out="a completion must repeat the micro-ops of its invocation, with the values read",
            )
        return _replay(invoked if completed is None else completed, completed is not None)
    if act.f == "write":
        return _replay([("w", key, value) for key, value in _parse_object(act.argument, where)], True)
    if act.result is UNKNOWN:
        return Effect({}, {}, frozenset(key for key, _ in _parse_object(act.argument, where, keys=True)))
    requested, found = _parse_object(act.argument, where, keys=True), _parse_object(act.result, where)
    by_name = {str(key): value for key, value in found}  # the names in an object are strings
    if any(str(key) not in by_name or value not in (None, by_name[str(key)]) for key, value in requested):
        raise HistoryError(
            f"{where}: a read of {show(act.argument)} returned {show(act.result)}",
            way_out="a read must return a value, or null, for each key that it requested",
        )
    return _replay([("r", key, value) for key, value in found], True)


def _has_micro_ops(value: Any) -> bool:
    """Return whether a frozen value is a list that begins with a micro-op."""
    first = value[1] if isinstance(value, tuple) and len(value) > 1 and value[0] == "[" else None
    return isinstance(first, tuple) and len(first) == 4 and first[1] in READS | WRITES


def _replay(micro_ops: Sequence[tuple[str, Any, Any]], has_results: bool) -> Effect:
    """Run the micro-ops in turn, and return what they require and what they write. Reads count only if `has_results`."""
    reads: dict[Any, Any] = {}
    writes: dict[Any, Any] = {}
    possible = True
    for kind, key, value in micro_ops:
        # A read after the act's own write must return that write. Any other read is a requirement on the state before the act.
        if kind == "w":
            writes[key] = value
        elif has_results and key in writes:
            possible = possible and writes[key] == value
        elif has_results:
            possible = possible and reads.setdefault(key, value) == value
    return Effect(reads, writes, frozenset(key for _, key, _ in micro_ops), possible)


def _parse_micro_ops(value: Any, where: str) -> list[tuple[str, Any, Any]]:
    """Parse frozen micro-ops into [("r" or "w", key, value)]."""
    items = value[1:] if isinstance(value, tuple) and value[0] == "[" else None
    if items is None or not all(isinstance(mop, tuple) and mop[0] == "[" and len(mop) == 4 and mop[1] in READS | WRITES for mop in items):
        raise HistoryError(f"{where}: {show(value)} is not a list of micro-ops", way_out='use ["r", key, null] and ["w", key, value]')
    return [("r" if mop[1] in READS else "w", mop[2], mop[3]) for mop in items]


def _parse_object(value: Any, where: str, *, keys: bool = False) -> list[tuple[Any, Any]]:
    """Parse a frozen object into [(key, value)]. With `keys`, a list of keys is accepted too."""
    if keys and value is None:
        return []
    if keys and isinstance(value, tuple) and value[0] == "[":
        return [(key, None) for key in value[1:]]
    if not (isinstance(value, tuple) and value[0] == "{"):
        raise HistoryError(f"{where}: {show(value)} is not an object of keys and values", way_out='as {"x": 1, "y": null}')
    return list(value[1:])
