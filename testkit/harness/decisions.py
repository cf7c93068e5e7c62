"""Decides on made-up verdicts of checkers, with the real rules."""

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.rules.catalog import RULES
from splitbrain.harness.core.verdicts.checker_rulings import list_rulings
from splitbrain.harness.core.verdicts.rule_lists import RULE_FAILED, apply_rules
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import combine_verdicts


def decide_on(verdicts, events=(), *, history=None, context=None, checkers=None, **case_fields):
    """Return the results, without explanations. Without `context`, they are those of a run with these events."""
    context = context or CheckContext(events=list(events), is_run=True)
    case = Case("made-up", History([]) if history is None else history, [], context, **case_fields)
    rulings = apply_rules(RULES, Evidence(case, CheckRequest(), checkers or {}, verdicts))
    assert not [ruling for ruling in rulings if ruling.rule == RULE_FAILED], rulings
    return combine_verdicts(case.path, verdicts, "", [], rulings)


def add_rulings(results):
    """Give made-up results the rulings of one checker with their verdict, in place of any others. Return them."""
    fields = ("valid", "reason", "reasons", "anomalies", "counts", "broken", "at_end")
    results.rulings = list_rulings("made-up", Verdict(**{name: getattr(results, name) for name in fields}))
    return results
