"""Track the possible states of a causal register, op by op. The package docstring describes the rules."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from functools import partial
from typing import ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error
from splitbrain.checkers.causal import OPS
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import JsonValue, format_value, to_hashable, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import FAIL, INFO
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

LINK, WRITE, READ = "causal-link", "causal-write", "causal-read"
MODELS, SINGLE_PROCESS_MODELS = ("causal",), ("PRAM",)


class State(NamedTuple):
    """A possible state of the register.

    value     what the register holds
    counter   the highest write number that has taken effect
    position  the position that the last op returned, to which the next op must link
    crashed   the invocation indices of the crashed writes (those with unknown outcome) that have taken effect
    """

    value: Hashable
    counter: int
    position: Hashable
    crashed: frozenset[int]


START = State(0, 0, to_hashable(None), frozenset())
UNKNOWN_POSITION = JsonValue("position", "an unknown position")
MAX_STATES = 10_000


class Causal:
    """Checks `read-init`, `read` and `write n` on one register per key. Completions carry ext {"position": p, "link": l}."""

    name: ClassVar[str] = "causal"
    signature = signatures.CAUSAL
    starts: ClassVar[int] = 0  # the initial value

    def name_unprinted(self, history: History, verdict: Verdict) -> str:
        """Name what a printed history lacks to show a wrong link."""
        return "the fields :position and :link" if verdict.valid is True else ""

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "keys", "ok" and "overlapping" (keys with concurrent ops).

        Counts are of keys, since only the first wrong op of each key is reported.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings = Findings(context.expected, [LINK, WRITE, READ])
        facts = {"keys": 0, "ok": 0, "overlapping": 0}
        unknown_reason = ""
        observed = False
        sample = take_sample("causal", history)
        for key, acts in acts_by_key(sample.history).items():
            for act in acts:
                if act.f not in OPS:
                    raise make_unsupported_op_error(act, f"{act.f!r} is not one of {', '.join(OPS)}")
            facts["keys"] += 1
            facts["ok"] += sum(act.ok for act in acts)
            observed = observed or any(act.ok and ((act.f != "write" and act.given is not None) or act.ext is not None) for act in acts)
            if (pair := find_overlap(acts)) is not None:
                facts["overlapping"] += 1
                unknown_reason = (
                    unknown_reason
                    or f"{format_key_prefix(key)}operations #{pair[0].call} and #{pair[1].call} overlap, so their order is unknown"
                )
                continue
            try:
                violation = find_first_violation(acts)
            except TooManyStatesError:
                unknown_reason = (
                    unknown_reason or f"{format_key_prefix(key)}its indeterminate writes leave more than {MAX_STATES:,} possible states"
                )
                continue
            if violation is not None:
                models = SINGLE_PROCESS_MODELS if violation[1] == READ and _is_single_process(acts, violation[0]) else MODELS
                findings.add(violation[1], models, partial(_explain, violation[1], key, violation[0], violation[2]))
        return findings.verdict(
            sample.correct(findings, facts),
            unknown_reason
            or ("" if observed else "no read returned a value, and no operation links to an earlier one: nothing was observed"),
        )


def _is_single_process(acts: Sequence[Act], last: Act) -> bool:
    """Return whether only one process was active up to this op, so that a wrong read contradicts its own process."""
    return len({act.process for act in acts if act.outcome != FAIL and act.call <= last.call}) == 1


def find_overlap(acts: Sequence[Act]) -> tuple[Act, Act] | None:
    """Return two ok ops that overlap, or None."""
    last: Act | None = None
    for act in acts:  # by invocation
        if not act.ok:
            continue
        if last is not None and act.call < last.ret:
            return last, act
        last = act
    return None


def find_first_violation(acts: Sequence[Act]) -> tuple[Act, str, list[State]] | None:
    """Return the first ok op that no possible state allows, the rule that it violates, and those states; or None.

    Raise TooManyStatesError if crashed writes lead to too many states.
    """
    states = [START]
    crashed_writes: list[Act] = []
    skippable_numbers: set[int] = set()
    for act in acts:
        if act.f == "write" and act.outcome == INFO:
            crashed_writes.append(act)
        if act.f == "write" and not act.ok and type(act.asked) is int:
            skippable_numbers.add(act.asked)
        if not act.ok:
            continue
        # Any of the crashed writes so far may have taken effect just before this op. Keep the states that then allow the op.
        states = _expand_crashed_writes(states, crashed_writes)
        outcomes = [apply_op(state, act, skippable_numbers) for state in states]
        next_states = [outcome for outcome in outcomes if isinstance(outcome, State)]
        if not next_states:
            # The states may fail on different rules. Report the rule of the state that got furthest: `apply_op` checks the
            # link first.
            return act, next(type_ for type_ in (READ, WRITE, LINK) if type_ in outcomes), states
        states = list(dict.fromkeys(next_states))
    return None


class TooManyStatesError(Exception):
    """Raised when crashed writes leave too many possible states."""


def _expand_crashed_writes(states: list[State], crashed_writes: Sequence[Act]) -> list[State]:
    """Return these states and all that the crashed writes can lead to, with each write happening at most once."""
    reached = dict.fromkeys(states)
    waiting = list(states)
    while waiting:
        state = waiting.pop()
        for write in crashed_writes:
            if write.call not in state.crashed and (next_state := apply_crashed_write(state, write)) not in reached:
                reached[next_state] = None
                waiting.append(next_state)
                if len(reached) > MAX_STATES:
                    raise TooManyStatesError
    return list(reached)


def apply_crashed_write(state: State, write: Act) -> State:
    """Return the state after a crashed write takes effect."""
    number = max(state.counter, write.asked) if type(write.asked) is int else state.counter
    return State(to_hashable(write.asked), number, UNKNOWN_POSITION, state.crashed | {write.call})


def apply_op(state: State, act: Act, skippable_numbers: set[int]) -> State | str:
    """Return the state after the op, or the rule that the op violates."""
    ext = act.ext if isinstance(act.ext, dict) else {}
    link, position = ext.get("link", "init"), to_hashable(ext.get("position"))
    # The link must name the previous op's position. After a crashed write that position is unknown, so any link is accepted.
    if link != "init" and UNKNOWN_POSITION != state.position != to_hashable(link):
        return LINK
    if act.f == "write":
        is_in_sequence = type(act.asked) is int and is_next_number(state.counter, act.asked, skippable_numbers)
        return State(to_hashable(act.asked), act.asked, position, state.crashed) if is_in_sequence else WRITE
    value = to_hashable(act.given)
    if act.f == "read-init" and state.counter == 0 and value != 0:
        return READ
    return state._replace(position=position) if act.given is None or value == state.value else READ


def is_next_number(counter: int, number: int, skippable_numbers: set[int]) -> bool:
    """Return whether this is the next write number, skipping those of failed and crashed writes."""
    return 0 < number - counter <= len(skippable_numbers) + 1 and all(
        between in skippable_numbers for between in range(counter + 1, number)
    )


def _explain(type_: str, key: Hashable, act: Act, states: Sequence[State]) -> Anomaly:
    values = " or ".join(dict.fromkeys(format_value(state.value) for state in states))
    link = act.ext.get("link") if isinstance(act.ext, dict) else None
    if type_ == LINK:
        expected = " or ".join(dict.fromkeys(format_value(s.position) for s in states))
        problem = f"{act.f} #{act.call} follows position {link}, but the previous operation was at {expected}"
    elif type_ == WRITE:
        expected = " or ".join(dict.fromkeys(str(state.counter) for state in states))
        problem = f"write #{act.call} wrote {act.asked}, but the last write before it was {expected}"
    else:
        problem = (
            f"{act.f} #{act.call}{act.place} returned {format_value(to_hashable(act.given))}, "
            f"but the register held {values} after the operation that it follows"
        )
    witness = {"op": act.call, "values": [to_json_value(state.value) for state in states]}
    return Anomaly(type_, format_key_prefix(key) + problem, act.ops, key=to_json_value(key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the ok ops up to the quoted one are impossible, whichever crashed writes happened and whenever.

    This tries every placement of every crashed write, so it suits only short chains.
    """
    acts = [act for act in get_acts_of_key(history, anomaly.key) if act.call <= anomaly.witness["op"]]
    skippable_numbers = {act.asked for act in acts if act.f == "write" and not act.ok and type(act.asked) is int}

    def can_explain(state: State, act_index: int, unapplied_writes: tuple[Act, ...]) -> bool:
        if act_index == len(acts):
            return True
        # Either a crashed write takes effect now, or the next op does.
        if any(
            can_explain(apply_crashed_write(state, crashed), act_index, tuple(act for act in unapplied_writes if act is not crashed))
            for crashed in unapplied_writes
        ):
            return True
        act = acts[act_index]
        if not act.ok:
            return can_explain(
                state, act_index + 1, (*unapplied_writes, act) if act.f == "write" and act.outcome == INFO else unapplied_writes
            )
        following = apply_op(state, act, skippable_numbers)
        return isinstance(following, State) and can_explain(following, act_index + 1, unapplied_writes)

    quoted = next((act for act in acts if act.call == anomaly.witness["op"]), None)
    if anomaly.rules_out == list(SINGLE_PROCESS_MODELS) and len({act.process for act in acts if act.outcome != FAIL}) > 1:
        return False
    return quoted is not None and quoted.ok and not can_explain(START, 0, ())
