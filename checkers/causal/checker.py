"""Track the possible states of a causal register, op by op. The package docstring describes the rules."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from functools import partial
from typing import ClassVar, NamedTuple

from splitbrain.checkers.acts import Act, acts_by_key, in_key, of_key, strange
from splitbrain.checkers.findings import Findings, unordered
from splitbrain.checkers.transactions.txns import Odd, ident, plain, show
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.op import FAIL, INFO
from splitbrain.harness.verdict import Anomaly, Verdict

LINK, WRITE, READ = "causal-link", "causal-write", "causal-read"
MODELS, ALONE = ("causal",), ("PRAM",)
OPS = ("read-init", "read", "write")


class State(NamedTuple):
    """A possible state: the value, the number of the last write, the position of the last op, and the crashed writes that took effect."""

    value: Hashable
    counter: int
    position: Hashable
    crashed: frozenset[int]


START = State(0, 0, ident(None), frozenset())
ANY = Odd("position", "an unknown position")
MOST_STATES = 10_000


class Causal:
    """Checks `read-init`, `read` and `write n` on one register per key. Completions carry ext {"position": p, "link": l}."""

    name: ClassVar[str] = "causal"
    starts: ClassVar[int] = 0  # the initial value

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "keys", "ok" and "overlapping" (keys with concurrent ops).

        Counts are of keys, since only the first wrong op of each key is reported.
        """
        if (verdict := unordered(history)) is not None:
            return verdict
        findings = Findings(context.expected, [LINK, WRITE, READ])
        facts = {"keys": 0, "ok": 0, "overlapping": 0}
        unknown_reason = ""
        observed = False
        for key, acts in acts_by_key(history).items():
            for act in acts:
                if act.f not in OPS:
                    raise strange(act, f"{act.f!r} is none of {', '.join(OPS)}")
            facts["keys"] += 1
            facts["ok"] += sum(act.ok for act in acts)
            observed = observed or any(act.ok and ((act.f != "write" and act.given is not None) or act.ext is not None) for act in acts)
            if (pair := overlapping(acts)) is not None:
                facts["overlapping"] += 1
                unknown_reason = (
                    unknown_reason or f"{in_key(key)}ops #{pair[0].call} and #{pair[1].call} overlap, so their order is unknown"
                )
                continue
            try:
                wrong = first_wrong(acts)
            except TooMany:
                unknown_reason = unknown_reason or f"{in_key(key)}its crashed writes leave more than {MOST_STATES:,} possible states"
                continue
            if wrong is not None:
                models = ALONE if wrong[1] == READ and _of_one_process(acts, wrong[0]) else MODELS
                findings.add(wrong[1], models, partial(_tell, wrong[1], key, wrong[0], wrong[2]))
        return findings.verdict(
            facts, unknown_reason or ("" if observed else "no read returned a value, and no op has a link: nothing was observed")
        )


def _of_one_process(acts: Sequence[Act], last: Act) -> bool:
    """Return whether only one process was active up to this op, so that a wrong read contradicts its own process."""
    return len({act.process for act in acts if act.outcome != FAIL and act.call <= last.call}) == 1


def overlapping(acts: Sequence[Act]) -> tuple[Act, Act] | None:
    """Return two ok ops that overlap, or None."""
    last: Act | None = None
    for act in acts:  # by invocation
        if not act.ok:
            continue
        if last is not None and act.call < last.ret:
            return last, act
        last = act
    return None


def first_wrong(acts: Sequence[Act]) -> tuple[Act, str, list[State]] | None:
    """Return the first ok op that no possible state allows, the rule that it violates, and those states; or None.

    Raise TooManyStatesError if crashed writes lead to too many states.
    """
    states = [START]
    pending: list[Act] = []
    left_out: set[int] = set()
    for act in acts:
        if act.f == "write" and act.outcome == INFO:
            pending.append(act)
        if act.f == "write" and not act.ok and type(act.asked) is int:
            left_out.add(act.asked)
        if not act.ok:
            continue
        states = _with_crashed(states, pending)
        outcomes = [step(state, act, left_out) for state in states]
        following = [outcome for outcome in outcomes if isinstance(outcome, State)]
        if not following:
            return act, next(type_ for type_ in (READ, WRITE, LINK) if type_ in outcomes), states
        states = list(dict.fromkeys(following))
    return None


class TooMany(Exception):
    """Raised when crashed writes leave too many possible states."""


def _with_crashed(states: list[State], pending: Sequence[Act]) -> list[State]:
    """Return these states and all that the crashed writes can lead to, with each write happening at most once."""
    found = dict.fromkeys(states)
    waiting = list(states)
    while waiting:
        state = waiting.pop()
        for write in pending:
            if write.call not in state.crashed and (next_state := struck(state, write)) not in found:
                found[next_state] = None
                waiting.append(next_state)
                if len(found) > MOST_STATES:
                    raise TooMany
    return list(found)


def struck(state: State, write: Act) -> State:
    """Return the state after a crashed write takes effect."""
    number = max(state.counter, write.asked) if type(write.asked) is int else state.counter
    return State(ident(write.asked), number, ANY, state.crashed | {write.call})


def step(state: State, act: Act, left_out: set[int]) -> State | str:
    """Return the state after the op, or the rule that the op violates."""
    ext = act.ext if isinstance(act.ext, dict) else {}
    link, position = ext.get("link", "init"), ident(ext.get("position"))
    if link != "init" and ANY != state.position != ident(link):
        return LINK
    if act.f == "write":
        right = type(act.asked) is int and follows(state.counter, act.asked, left_out)
        return State(ident(act.asked), act.asked, position, state.crashed) if right else WRITE
    value = ident(act.given)
    if act.f == "read-init" and state.counter == 0 and value != 0:
        return READ
    return state._replace(position=position) if act.given is None or value == state.value else READ


def follows(counter: int, number: int, left_out: set[int]) -> bool:
    """Return whether this is the next write number, skipping those of failed and crashed writes."""
    return 0 < number - counter <= len(left_out) + 1 and all(between in left_out for between in range(counter + 1, number))


def _tell(type_: str, key: Hashable, act: Act, states: Sequence[State]) -> Anomaly:
    values = " or ".join(dict.fromkeys(show(state.value) for state in states))
    link = act.ext.get("link") if isinstance(act.ext, dict) else None
    if type_ == LINK:
        known = " or ".join(dict.fromkeys(show(s.position) for s in states))
        what = f"{act.f} #{act.call} follows position {link}, but the previous op was at {known}"
    elif type_ == WRITE:
        known = " or ".join(dict.fromkeys(str(state.counter) for state in states))
        what = f"write #{act.call} wrote {act.asked}, but the last write before it was {known}"
    else:
        what = f"{act.f} #{act.call}{act.place} gave {show(ident(act.given))}, but the register had {values} where it follows"
    witness = {"op": act.call, "values": [plain(state.value) for state in states]}
    return Anomaly(type_, in_key(key) + what, act.ops, key=plain(key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the ok ops up to the quoted one are impossible, whichever crashed writes happened and whenever.

    This tries every placement of every crashed write, so it suits only short chains.
    """
    acts = [act for act in of_key(history, anomaly.key) if act.call <= anomaly.witness["op"]]
    left_out = {act.asked for act in acts if act.f == "write" and not act.ok and type(act.asked) is int}

    def explained(state: State, at: int, left: tuple[Act, ...]) -> bool:
        if at == len(acts):
            return True
        if any(explained(struck(state, crashed), at, tuple(act for act in left if act is not crashed)) for crashed in left):
            return True
        act = acts[at]
        if not act.ok:
            return explained(state, at + 1, (*left, act) if act.f == "write" and act.outcome == INFO else left)
        following = step(state, act, left_out)
        return isinstance(following, State) and explained(following, at + 1, left)

    quoted = next((act for act in acts if act.call == anomaly.witness["op"]), None)
    if anomaly.rules_out == list(ALONE) and len({act.process for act in acts if act.outcome != FAIL}) > 1:
        return False
    return quoted is not None and quoted.ok and not explained(START, 0, ())
