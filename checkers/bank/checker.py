"""Check each read of a bank against the total. The package docstring describes the rules."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, list_acts, make_unsupported_op_error
from splitbrain.checkers.bank import NEGATIVE, NIL, TOTAL, UNEXPECTED
from splitbrain.checkers.findings import Findings
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.samples import take_sample
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

SEVERITY = (UNEXPECTED, NIL, TOTAL, NEGATIVE)
SKEW_MODELS = ("consistent-view", "parallel-snapshot-isolation")
RULES_OUT: dict[str, Sequence[str]] = {UNEXPECTED: (), NIL: (), TOTAL: SKEW_MODELS, NEGATIVE: SKEW_MODELS}


class Bank:
    """Checks histories of `transfer {from, to, amount}` and `read`, which returns {account: balance}."""

    name: ClassVar[str] = "bank"
    signature = signatures.BANK
    options: ClassVar[dict[str, Option]] = {
        "total": Option(None, "sum of all balances (default: the sum in the first read)", kind=int),
        "accounts": Option(None, "all account names, such as [0,1,2] (default: any account is accepted)", kind=list),
        "negative": Option(False, "allow negative balances"),
    }

    demands: ClassVar[tuple[str, ...]] = ("accounts",)

    def __init__(
        self, total: int | None = None, accounts: Sequence[Any] | None = None, negative: bool = options["negative"].default
    ) -> None:
        validate_options(Bank.options, total=total, accounts=accounts, negative=negative)
        self.total, self.negative = total, negative
        self.accounts = None if accounts is None else frozenset(map(str, accounts))

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, in which counts are of reads.

        The facts are "reads", "transfers" ({outcome: n}), "total", "lowest_total", "highest_total", and for each anomaly type {"count",
        "first", "worst", "last"}. The worst read has the most unknown keys, the most nulls, the furthest total or the deepest debt.
        """
        outcomes = {"ok": 0, "fail": 0, "info": 0}
        reads: list[Act] = []
        sample = take_sample("bank", history, self.accounts, self.total, self.negative)
        for act in list_acts(sample.history):
            if act.f == "transfer":
                outcomes[act.outcome] += 1
            elif act.f != "read":
                raise make_unsupported_op_error(act, f"{act.f!r} is neither `transfer` nor `read`")
            elif act.ok:
                reads.append(_validate_read(act))
        reads.sort(key=lambda read: read.ret)
        complete_reads = [read for read in reads if _total(read) is not None]
        total = self.total if self.total is not None or not complete_reads else _total(complete_reads[0])
        findings = Findings(context.expected, SEVERITY)
        # Repeatable read protects only existing rows, so it is ruled out only if every read saw the same accounts.
        extra_models = ("repeatable-read",) if len({frozenset(read.given) for read in reads}) == 1 else ()
        allow_negative = self.negative or not any(map(_total, complete_reads))  # with a total of 0, transfers can only create debts
        violations: dict[str, list[tuple[float, Act]]] = {}  # anomaly type -> (severity, read), in order of completion
        for read in reads:
            if (violation := find_read_violation(read, self.accounts, total, allow_negative)) is not None:
                type_, severity = violation
                violations.setdefault(type_, []).append((severity, read))
                reference = complete_reads[0] if self.total is None and complete_reads else None
                models = (*RULES_OUT[type_], *extra_models) if RULES_OUT[type_] else ()
                findings.add(type_, models, partial(self._explain, type_, read, total, reference))
        totals = [sum(read.given.values()) for read in complete_reads]
        facts = sample.correct(findings, {"reads": len(reads), "transfers": outcomes, "total": total})
        if totals:
            facts.update(lowest_total=min(totals), highest_total=max(totals))
        for type_ in SEVERITY:
            if of_type := violations.get(type_):
                worst_read = max(of_type, key=lambda pair: pair[0])[1]
                first, last = of_type[0][1].ret, of_type[-1][1].ret
                facts[type_] = {"count": findings.counts[type_], "first": first, "worst": worst_read.ret, "last": last}
        saw_account = any(read.given for read in reads)
        unknown = "" if any(any(read.given.values()) for read in reads) else "every balance that was read is 0, so no transfer was observed"
        note = "" if self.total is not None else f"no total was given: reads were compared with the total of the first read, {total}"
        return findings.verdict(facts, unknown if saw_account else "no successful read returned an account", note if saw_account else "")

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield the option values, for negative balances and the total, under which the anomalies might disappear."""
        if NEGATIVE in verdict.counts:
            yield Otherwise({"negative": True}, "assumes that no balance may be negative; if accounts may be overdrawn: -o negative=true")
        if TOTAL in verdict.counts and self.total is not None and self.accounts is None:  # a user who named the accounts knows their total
            wrong_totals = Counter(sum(anomaly.witness["balances"].values()) for anomaly in verdict.anomalies if anomaly.type == TOTAL)
            total = wrong_totals.most_common(1)[0][0]
            yield Otherwise({"total": total}, f"assumes a total of {self.total}; if it is {total}: -o total={total}")

    def _explain(self, type_: str, read: Act, total: int | None, reference: Act | None) -> Anomaly:
        ops, witness = list(read.ops), {"read": read.call, "balances": read.given, "negative": self.negative}
        if type_ == UNEXPECTED:
            problem = (
                f"returned a balance for {_format_accounts(_unexpected_accounts(read, self.accounts or frozenset()))}, "
                "which the bank does not have"
            )
            witness["accounts"] = sorted(self.accounts or ())
        elif type_ == NIL:
            problem = f"returned no balance for {_format_accounts(_null_accounts(read))}"
        elif type_ == TOTAL:
            problem = f"returned balances that sum to {_total(read)}, but the total must be {total}"
            witness["total"] = total
            if reference is not None:
                problem = (
                    f"returned balances that sum to {_total(read)}, but those of read #{reference.call}{reference.place} sum to "
                    f"{total}, and transfers never change the total"
                )
                witness["reference"] = reference.call
                ops += reference.ops
        else:
            problem = f"returned a negative balance: {', '.join(f'{account}: {n}' for account, n in read.given.items() if n < 0)}"
        return Anomaly(type_, f"read #{read.call}{read.place} {problem}", sorted(ops), witness=witness)


def find_read_violation(read: Act, accounts: frozenset[str] | None, total: int | None, negative: bool) -> tuple[str, float] | None:
    """Return the first rule that the read violates and a measure of how badly, or None."""
    if accounts is not None and (unexpected := _unexpected_accounts(read, accounts)):
        return UNEXPECTED, len(unexpected)
    if nils := _null_accounts(read):
        return NIL, len(nils)
    read_total = _total(read)
    if read_total != total and read_total is not None and total is not None:
        return TOTAL, abs(read_total - total) / (abs(total) or 1)
    debt = sum(n for n in read.given.values() if n < 0)
    return (NEGATIVE, -debt) if debt and not negative else None


def _validate_read(read: Act) -> Act:
    if not isinstance(read.given, dict):
        raise make_unsupported_op_error(read, f"a read of the bank returned {str(read.given)[:60]!r}, not a map from account to balance")
    for account, balance in read.given.items():
        if balance is not None and type(balance) is not int:
            raise make_unsupported_op_error(read, f"the balance of {account} is {str(balance)[:60]!r}, not a whole number")
    return read


def _unexpected_accounts(read: Act, accounts: Iterable[str]) -> list[str]:
    return [account for account in read.given if account not in accounts]


def _null_accounts(read: Act) -> list[str]:
    return [account for account, balance in read.given.items() if balance is None]


def _total(read: Act) -> int | None:
    return None if _null_accounts(read) else sum(read.given.values())


def _format_accounts(accounts: Sequence[str]) -> str:
    return ", ".join(map(str, accounts[:8])) + (f" and {len(accounts) - 8} more" if len(accounts) > 8 else "")


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted read returned these balances, and they violate the rule."""
    given = {call.invoke.index: call.completion.value for call in history.calls() if call.outcome == "ok" and call.completion is not None}
    witness = anomaly.witness
    balances = given.get(witness["read"])
    if balances != witness["balances"] or balances is None:
        return False
    if anomaly.type == UNEXPECTED:
        return any(account not in witness["accounts"] for account in balances)
    if anomaly.type == NIL:
        return None in balances.values()
    if anomaly.type == TOTAL:
        total = sum(given[witness["reference"]].values()) if "reference" in witness else witness["total"]
        return bool(sum(balances.values()) != total)
    return min(balances.values()) < 0 and not witness["negative"]
