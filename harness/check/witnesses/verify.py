"""Re-checks every witness with its independent verifier before it is shown.

An invalid verdict blames the system, so a bug in a checker must not be able to cause one. A rejected witness makes the verdict unknown. The
verifier is `verify_witness(history, anomaly) -> bool` in the checker's module.

Verifying against all of a large history is slow. So for built-in checkers, the entry point `splitbrain.verifiers` supplies several
*attempts*: the same verification on ever larger parts of the history around the witness. One attempt that confirms it is enough.
"""

from __future__ import annotations

import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial

from splitbrain.harness.check.interface.conform import conform_history
from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.interface.signature import get_signature
from splitbrain.harness.check.witnesses.parse_cache import ParseCache, use_parse_cache
from splitbrain.harness.core.errors import HistoryError, TooManyOrders, summarize_error
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

Attempts = Iterable[Callable[[], bool]]  # verifications of one witness on ever larger parts of the history; empty if it has no verifier
BUILTIN_PREFIX = "splitbrain.checkers."
LIMIT_S = 2.0  # processor time for one witness: some verifiers try every order
REJECTED = "rejected its witness"  # in the reason of a verdict whose verifier disagreed
WITNESS_REJECTED = "witness-rejected"  # the code of that reason
DISPUTED_LIMIT_S = 20.0  # after a smaller part of the history has rejected the witness
UNVERIFIED = " (This witness has too many possible orders for the independent verifier, so it was not re-checked.)"


class OutOfTime(BaseException):
    """A verifier ran out of time. This is not an Exception, so that neither a verifier nor a user's model catches it."""


def check_and_verify(checker: Checker, history: History, context: CheckContext) -> Verdict:
    """Return the verdict on any history. It is `unknown` if a call does not fit the checker's signature (conform.py)."""
    return find_misfit(checker, history, context) or check_conforming(checker, history, context)


def find_misfit(checker: Checker, history: History, context: CheckContext) -> Verdict | None:
    """Rewrite the history to the checker's signature. Return None if all calls then fit it, and else the verdict `unknown`."""
    try:
        conform_history(checker, history, is_run=context.is_run)
    except HistoryError as error:
        return Verdict.from_error("malformed-history", error)
    return None


def check_conforming(checker: Checker, history: History, context: CheckContext) -> Verdict:
    """Return the verdict on a history that fits the signature. A violation must remain if values are given their written types."""
    if (signature := get_signature(checker)) is None:
        return _check_and_verify(checker, history, context)
    # In arrays, the inside of a large value is examined by the checker's own reader, which gives up or fails if it is unusual.
    is_examined = history.table is None or bool(signature.keys) or signature.others is not None
    was_decoded = history.is_decoded
    try:
        verdict = _check_and_verify(checker, history, context)
    except (HistoryError, LookupError, TypeError, AttributeError):
        if history.table is None or (misfit := find_misfit(checker, History(list(history.ops)), context)) is None:
            raise
        return misfit
    if not is_examined and history.is_decoded != was_decoded and (misfit := find_misfit(checker, History(list(history.ops)), context)):
        return misfit
    if verdict.valid is not False:
        return verdict
    from splitbrain.harness.check.witnesses.retyped import restore_types

    if (retyped := restore_types(checker, signature, history, verdict.anomalies)) is None:
        return verdict
    restored = _check_and_verify(checker, retyped.history, context)
    if restored.valid is not False:
        hint = "make the client convert what it reads to the type that it wrote; if it does, the system changed the type"
        return Verdict.unknown("changed-type", f"{retyped.description}, and nothing else was found wrong", hint=hint, facts=restored.facts)
    for anomaly in restored.anomalies:
        anomaly.message += f" (Values are shown in their written types: {retyped.description}.)"
    return restored


def _check_and_verify(checker: Checker, history: History, context: CheckContext) -> Verdict:
    """Return the checker's verdict, or `unknown` without anomalies if a verifier rejects one of its witnesses."""
    parse_cache: ParseCache = []
    with use_parse_cache(parse_cache):
        verdict = checker.check(history, context)
    if not verdict.anomalies:
        return verdict
    with use_parse_cache(parse_cache, reuse=True):
        return verify_verdict(checker, history, verdict)


def verify_verdict(checker: Checker, history: History, verdict: Verdict) -> Verdict:
    """Return the verdict if no witness is rejected, else `unknown`. Witnesses that take too long are marked as unverified."""
    # A user's subclass that inherits `check` from a built-in checker gets the built-in verifier, unless it has its own.
    check_owner = next((cls for cls in type(checker).__mro__ if "check" in vars(cls)), type(checker))
    own_verifier = getattr(sys.modules.get(type(checker).__module__), "verify_witness", None)
    if type(checker).__module__.startswith(BUILTIN_PREFIX) or (own_verifier is None and check_owner.__module__.startswith(BUILTIN_PREFIX)):
        from splitbrain.harness.core.settings.registry import find

        attempts_for = find("verifiers", "shipped")(checker, history, verdict.anomalies).attempts
        blame = "a bug in Splitbrain, not in the tested system; please report it with this history"
    elif own_verifier is not None:
        attempts_for, blame = lambda anomaly: [partial(own_verifier, history, anomaly)], "a bug in that checker or in its verify_witness"
    else:
        return verdict
    out_of_time = False
    for anomaly in verdict.anomalies:
        begun = time.process_time()
        # Once one witness has used up its time, the others get a tenth, so that many hard witnesses do not add up.
        confirmed, objection = _verify(attempts_for(anomaly), LIMIT_S / 10 if out_of_time else LIMIT_S)
        if objection:
            description = f"{checker.name} reported {anomaly.type}{_format_ops(anomaly)}, but the independent verifier {objection}"
            return Verdict.unknown(WITNESS_REJECTED, description, f"this is {blame}", facts=verdict.facts)
        if not confirmed:
            anomaly.message += UNVERIFIED
            out_of_time = out_of_time or time.process_time() - begun > LIMIT_S / 2
    return verdict


def _verify(attempts: Attempts, limit_s: float) -> tuple[bool, str]:
    """Try the attempts in turn. Return (True, "") if one confirms the witness or there are none, and (False, reason) if it is rejected.

    Return (False, "") if the verifier gave up without having rejected it.
    """
    objection = ""
    for attempt in attempts:
        try:
            with _limit_cpu_time(DISPUTED_LIMIT_S if objection else limit_s):
                if attempt():
                    return True, ""
            # This part may lack ops that the witness needs, so a larger one can still confirm it.
            objection = REJECTED
        except (OutOfTime, RecursionError, TooManyOrders):
            return False, objection
        except MemoryError:
            if not objection:
                raise
            break
        except Exception as error:  # for example, the witness quotes an op that the history does not have
            objection = f"{REJECTED} ({summarize_error(error)})"
    return not objection, objection


@contextmanager
def _limit_cpu_time(limit_s: float) -> Iterator[None]:
    """Raise OutOfTime after this much CPU time, which is fair on a busy machine. Outside the main thread there is no limit."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def expire(_number: int, _frame: object) -> None:
        raise OutOfTime

    old_handler = signal.signal(signal.SIGVTALRM, expire)
    signal.setitimer(signal.ITIMER_VIRTUAL, limit_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, old_handler)


def _format_ops(anomaly: Anomaly) -> str:
    more = ", …" if len(anomaly.ops) > 8 else ""
    return f" (ops {', '.join(f'#{index}' for index in anomaly.ops[:8])}{more})" if anomaly.ops else ""
