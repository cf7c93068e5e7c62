"""Tries the fixes of a finished assessment on the rows that they are for, and withdraws those that fail or harm.

All fixes are tried together, as the user would apply them. Only a harm takes further trials, which add the fixes one by one to find its
cause. Nothing here changes the assessment's rows or its verdict.
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.acknowledgement import answer_with
from splitbrain.harness.core.util.hangup import defer_hangup
from splitbrain.harness.core.util.interrupts import defer_first_interrupt, interrupt_on_sigterm
from splitbrain.harness.core.verdicts.fixes import Override, Proof, Rehearsal
from splitbrain.harness.experiments.assessment.fix_file import list_rows_after_change, write_fix_file
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.experiments.assessment.playing import INTERRUPTED, Assessment
from splitbrain.harness.experiments.assessment.proofs import NO_ROW, Damage, find_damage, list_claims, prove
from splitbrain.harness.experiments.assessment.trial import RowName, SeenRow, Trial, play_trial, request_trial
from splitbrain.harness.experiments.assessment.wishes import ASSESS_OPTION, wants_rehearsal
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.results import Results

REHEARSALS_FOLDER = "rehearsals"
NO_TIME = "the time for the rehearsal was over"
HAS_HARMED = "applying the fixes has done harm"
NEEDS_COPY = "a fix is tried only on a copy, which the line `try the fix` starts"
WITHDRAWN = "it was withdrawn after its rehearsal"


class _Tried(NamedTuple):
    trial: Trial
    damage: Damage | None = None


def rehearse_fixes(assessment: Assessment, discard_copy: Callable[[], None]) -> Results | None:
    """Rehearse the fixes of an assessment that has been played, and store the outcome. Return its new results, or None if none is due.

    One Ctrl-C only ends the rehearsal.
    """
    request, logbook = assessment.request, assessment.logbook
    if logbook is None or not wants_rehearsal(request) or logbook.record.interrupted:
        return None
    override, rows = logbook.record.override, list_rows_after_change(logbook)
    if override is None or not (override.applied or override.unapplied) or not any(row.valid is False for row in rows):
        return None
    rehearser = _Rehearser(request, logbook, override, [SeenRow(row, logbook.results[row.part]) for row in rows])
    with isolate_failure("the rehearsal of the fixes", str(logbook.folder)), interrupt_on_sigterm():
        try:
            with answer_with("ending the rehearsal and cleaning up"):
                rehearser.try_fixes(discard_copy)
        except KeyboardInterrupt:
            rehearser.obstacle = INTERRUPTED
    results = None
    with contextlib.suppress(KeyboardInterrupt), defer_hangup(), interrupt_on_sigterm(), defer_first_interrupt():
        logbook.record.override = rehearser.conclude()
        results = finish_folder(logbook.folder, logbook.record, logbook.results)
    return results


class _Rehearser:
    """One rehearsal. Whenever it is broken off, `conclude` withdraws all that has done harm, or is still suspected of that.

    obstacle  why the fixes without a proof were not tried
    """

    def __init__(self, request: Request, logbook: Logbook, override: Override, rows: Sequence[SeenRow]) -> None:
        self._request, self._logbook, self._override, self._rows = request, logbook, override, rows
        self._claims = list_claims(rows)
        self._options = {claim.fix.action: claim.fix.options for claim in self._claims if claim.fix.client and claim.fix.options}
        self._actions = [*override.applied, *self._options]  # a fix may depend on earlier ones
        self._proofs: dict[str, Proof] = {}
        self._rehearsal = Rehearsal()
        self._deadline = clock.monotonic() + defaults.ROUND_LIMIT
        self.obstacle = Trial.obstacle

    def try_fixes(self, discard_copy: Callable[[], None]) -> None:
        """Find a proof for as many fixes as the time allows."""
        if not self._request.plan.compose_files:
            self.obstacle = NEEDS_COPY
            return
        if self._logbook.store_error:
            self.obstacle = self._logbook.store_error
            return
        if not self._list_rows(self._actions):
            self.obstacle = NO_ROW
            return
        self._logbook.say(f"rehearsing the fixes; no row begins after {defaults.ROUND_LIMIT:g} s. Ctrl-C or {ASSESS_OPTION} omits that")
        discard_copy()
        while actions := [action for action in self._actions if action not in self._proofs]:
            trial, damage = self._try(actions, self._list_rows(actions))
            if damage is None:
                self._judge(actions, trial)
            else:
                self._find_culprit(actions, damage)

    def _list_rows(self, actions: Sequence[str]) -> list[RowName]:
        return list(dict.fromkeys(claim.seen.name for claim in self._claims if claim.fix.action in actions))

    def _judge(self, actions: Sequence[str], trial: Trial) -> None:
        names_services = len(self._logbook.record.services) > 1
        for action in actions:
            claims = [claim for claim in self._claims if claim.fix.action == action]
            self._proofs[action] = prove(action, claims, trial, actions, self._rows, names_services)

    def _find_culprit(self, actions: Sequence[str], damage: Damage) -> None:
        """Withdraw the first fix with which the damage is done. If that cannot be told, withdraw all that may be it."""
        suspicion = f"it was not cleared of a harm that the fixes have done together, {damage.says}"
        self._proofs |= {action: Proof(action, "unproven", [suspicion], is_withdrawn=True) for action in actions}
        rows = [name for name in damage.rows if name[1] != APPLY]
        for count, action in enumerate(actions, 1):
            trial, found = self._try(actions[:count], rows) if count < len(actions) else _Tried(Trial(), damage)
            if found is not None:
                self._proofs[action] = Proof(action, "harms", [found.says], is_withdrawn=True)
                for later in actions[count:]:
                    del self._proofs[later]
                return
            if not all(any(not seen.row.reasons for seen in trial.select(name)) for name in damage.rows):
                return
            del self._proofs[action]

    def _explain_end(self) -> str:
        if self.obstacle == INTERRUPTED:
            return INTERRUPTED
        return NO_TIME if clock.monotonic() >= self._deadline else ""

    def _try(self, actions: Sequence[str], rows: Sequence[RowName]) -> _Tried:
        """Apply these fixes to a copy, and play these rows with them."""
        if why := self._explain_end():
            return _Tried(Trial(obstacle=why))
        name = f"{REHEARSALS_FOLDER}/{len(list(self._logbook.folder.glob(f'{REHEARSALS_FOLDER}/*'))) + 1}"
        folder = self._logbook.folder / name
        override = self._write_for_trial(folder, actions)
        options = [option for action in actions for option in self._options.get(action, ())]
        if not override.file and not (options and rows):
            return _Tried(Trial(obstacle="it cannot be applied without a fix that was withdrawn"))
        dumped = {service for step in override.steps if step.kind == "confirm" for service in step.services}

        def explain_end(trial: Trial) -> str:
            return HAS_HARMED if find_damage(trial, self._rows, rows, dumped) else self._explain_end()

        request = request_trial(self._request, folder / override.file if override.file else None, options, rows)
        trial = play_trial(request, folder, self._logbook, explain_end)
        if trial.is_interrupted:
            self.obstacle = INTERRUPTED
        if trial.rows:
            self._rehearsal.runs.append(name)
        damage = find_damage(trial, self._rows, rows, dumped)
        self._rehearsal.applying = trial.applying if damage is None else ""
        return _Tried(trial, damage)

    def _write_for_trial(self, folder: Path, actions: Sequence[str]) -> Override:
        """Give a trial an override of its own, which stays as it is when a fix is withdrawn."""
        folder.mkdir(parents=True)
        if without := [action for action in self._override.applied if action not in actions]:
            return write_fix_file(folder, self._request, self._logbook, without) or Override()
        if self._override.file:
            shutil.copy(self._logbook.folder / self._override.file, folder)
        return self._override

    def conclude(self) -> Override:
        """Take the withdrawn fixes out of the file. Return the override, with a proof for each fix."""
        first, override = self._override, self._override
        for action in dict.fromkeys((*first.applied, *first.unapplied)):
            why = self.obstacle if action in self._actions else f"it is left to you, since {first.unapplied[action]}"
            self._rehearsal.proofs.append(self._proofs.get(action) or Proof(action, "not tried", [why]))
        if withdrawn := self._rehearsal.list_withdrawn():
            override = self._rewrite(withdrawn)
            for proof in self._rehearsal.proofs:
                if proof.action in first.applied and proof.action not in (*override.applied, *withdrawn):
                    why = override.unapplied.get(proof.action, "writing that again has failed")
                    proof.says.append(f"it cannot stay in the file, since {why}")
                    proof.is_withdrawn = True
            override.unapplied = dict.fromkeys(self._rehearsal.list_withdrawn(), WITHDRAWN) | override.unapplied
        override.rehearsal = self._rehearsal
        return override

    def _rewrite(self, withdrawn: Sequence[str]) -> Override:
        """The old file goes first, so that a failure leaves none."""
        folder, override = self._logbook.folder, None
        with isolate_failure("rewriting fix.yaml", str(folder)):
            if self._override.file:
                (folder / self._override.file).unlink(missing_ok=True)
            override = write_fix_file(folder, self._request, self._logbook, withdrawn)
        return override or Override(unapplied=dict(self._override.unapplied), costs=self._override.costs)
