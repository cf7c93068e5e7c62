"""Lists the rules for one run or history.

A rule takes the `Evidence` and returns findings, doubts and waivers. It sees no other rule's output, so the order of the list only affects
the order in which reasons are shown. The checkers' own findings and doubts need no rule: see `core/verdicts/checker_rulings.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.rules.cut_short import doubt_early_end
from splitbrain.harness.check.rules.discarded_data import doubt_after_change, doubt_after_discard, doubt_dropped_data
from splitbrain.harness.check.rules.gaps import doubt_gaps
from splitbrain.harness.check.rules.max_loss import apply_loss_limit
from splitbrain.harness.check.rules.missing_settings import doubt_missing_settings
from splitbrain.harness.check.rules.nothing_observed import doubt_without_observations
from splitbrain.harness.check.rules.stray_load import doubt_stray_load
from splitbrain.harness.check.rules.tracing_harm import doubt_harmful_tracing, doubt_lost_tracer
from splitbrain.harness.check.rules.unfinished_steps import doubt_unfinished_change, doubt_unfinished_recreation
from splitbrain.harness.check.rules.unread_events import doubt_unread_excuse
from splitbrain.harness.check.rules.unsettled_file import doubt_missing_fields, doubt_uncertain_init
from splitbrain.harness.core.verdicts.rulings import Ruling

Rule = Callable[[Evidence], Iterable[Ruling]]

RULES: list[Rule] = [
    doubt_early_end,
    doubt_stray_load,
    doubt_missing_settings,
    doubt_lost_tracer,
    doubt_harmful_tracing,
    doubt_dropped_data,
    doubt_after_change,
    doubt_after_discard,
    doubt_unfinished_recreation,
    doubt_unfinished_change,
    doubt_unread_excuse,
    doubt_missing_fields,
    doubt_uncertain_init,
    doubt_without_observations,
    doubt_gaps,
    apply_loss_limit,
]
