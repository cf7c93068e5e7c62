"""Reads the stored verdict of a run, for commands that do not or may not check it again.

Checking someone else's run that has a custom workload or checker would execute their code, but its verdict can still be shown. results.json
is treated as untrusted data.
"""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import msgspec

from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import mask_urls
from splitbrain.harness.core.settings.registry import ALLOW_CODE, Untrusted, UntrustedCodeError
from splitbrain.harness.core.util.formatting import escape_lines
from splitbrain.harness.store.assessment import find_leading_part, locate_part
from splitbrain.harness.store.files import read_regular_file
from splitbrain.harness.store.kinds import HISTORY_RUN, SWEEP_FILE, identify_run
from splitbrain.harness.store.results import Results

NOT_CHECKED = "this is the verdict stored in the folder; it was not checked again"


def read_results(folder: Path) -> Results | None:
    """Return a run's results.json, or None if it is missing, damaged or a symlink. Its path is where the run is now."""
    if not (folder / "results.json").exists() and (folder / SWEEP_FILE).exists():  # earlier releases stored only that for a sweep
        from splitbrain.harness.sweeps.verdict import check_sweep

        try:
            return check_sweep(folder)
        except (SplitbrainError, OSError):
            return None
    try:
        results = msgspec.json.decode(mask_urls(read_regular_file(folder / "results.json").decode()), type=Results)
    except (ValueError, RecursionError):
        return None
    results.path = str(folder)
    return results


def format_results(results: Results) -> bytes:
    """Encode the results as one line of JSON. Mask passwords in URLs, which histories of other tools and earlier releases may have."""
    return mask_urls(results.to_json().decode()).encode()


def use_stored_verdict(folder: Path, request: CheckRequest, refusal: str) -> Results | None:
    """Return the stored verdict instead of a check that was refused for needing untrusted code, and say so on stderr.

    Return None if there is no stored verdict, or the user asked for a check with other options.
    """
    # The stored verdict answers only a request with default options. Its budget does not matter.
    if ALLOW_CODE not in refusal or request._replace(budget=CheckRequest().budget, options=dict(request.options)) != CheckRequest(
        options={}
    ):
        return None
    results = read_results(folder)
    if results is None or results.valid is None:
        return None
    print(escape_lines(f"{folder}: {NOT_CHECKED}, because {refusal}"), file=sys.stderr, flush=True)
    results.notes.insert(0, NOT_CHECKED)
    return results


def choose_history_run(folder: Path, anomaly: str = "") -> Path:
    """Return the worst part of an assessment, or the worst that has this anomaly. Any other path is returned as it is."""
    leading = find_leading_part(folder)
    if not anomaly or leading == folder or (results := read_results(folder)) is None:
        return leading
    from splitbrain.harness.experiments.crash_names import has_finding

    matching = (locate_part(folder, name) for name, own in results.parts.items() if has_finding(msgspec.to_builtins(own), anomaly))
    return next(filter(None, matching), leading)


def require_history(folder: Path, lacks: str) -> None:
    """Raise UsageError if the folder is a kind of run without a history. `lacks` is what the command needs, and such a run has not."""
    if (kind := identify_run(folder)) is not HISTORY_RUN:
        hint = f"splitbrain show {shlex.quote(str(folder))} --details shows each finding, and the command that replays it alone"
        raise UsageError(f"{folder} is {kind.title}, which has no {lacks}", way_out=hint)


def warn_about_untrusted_code(folder: Path) -> None:
    """Print to stderr the untrusted code that checking this run again would execute, if any."""
    from splitbrain.harness.store.plan import read_plan

    try:
        workload = read_plan(folder / "plan.toml", of_run=True).workload
    except SplitbrainError:  # the stored verdict needs no plan
        return
    if isinstance(workload, Untrusted):
        hint = f"to check it again, review that code and, if you trust it, run: splitbrain check {folder} {ALLOW_CODE}"
        print(escape_lines(str(SplitbrainError(UntrustedCodeError([workload]).seen, way_out=hint))), file=sys.stderr, flush=True)
