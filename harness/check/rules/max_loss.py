"""Applies --max-loss (`losses/accepted_loss.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.losses.accepted_loss import accept_losses
from splitbrain.harness.core.fault_costs import LOSS_ACCEPTED, LOSS_NOT_ACCEPTED
from splitbrain.harness.core.rulings import Doubt, Ruling, Waiver

MAX_LOSS = "max-loss"


def apply_loss_limit(evidence: Evidence) -> Iterator[Ruling]:
    """Yield a waiver for a loss within the limit, a doubt if that is open, and otherwise a waiver that allows nothing and says why."""
    copies = {name: replace(verdict) for name, verdict in evidence.verdicts.items()}
    for name, judged in accept_losses(evidence.case, evidence.request, evidence.checkers, copies).items():
        if judged == evidence.verdicts[name]:
            continue
        findings = evidence.cover_findings(name)
        for reason in judged.list_reasons():
            if reason.code == LOSS_ACCEPTED:
                yield Waiver(MAX_LOSS, reason, allows=findings)
            elif reason.code == LOSS_NOT_ACCEPTED:
                yield Waiver(MAX_LOSS, reason)
            elif judged.valid == "unknown":
                yield Doubt(name, reason, voids=findings)
