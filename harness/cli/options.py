"""Parses and validates options that several commands share, such as those of `check` and `explain`.

Options that depend on the checker are validated later, when the history is checked.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.check.jobs.case import Budget, CheckRequest
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import MASK, mask_option
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import check_limits, parse_plain_time
from splitbrain.harness.core.settings.registry import check_consistency
from splitbrain.harness.store.kinds import is_stored_run

MAX_TIMEOUT_S, MAX_MEMORY_MB = 10_000_000.0, 100_000_000
DAY_S = 24 * 3600.0


def resolve_history_path(path: Path) -> Path:
    """Return the path if it exists, or else the folder of the run with that name (such as `latest`) in the default store."""
    if path.exists() or len(path.parts) != 1 or not is_stored_run(Path(defaults.STORE) / path):
        return path
    from splitbrain.harness.store.runs import find_stored_run

    return find_stored_run(Path(defaults.STORE), str(path))


def validate_request(request: CheckRequest) -> None:
    """Raise UsageError if the options of `check` or `explain` are invalid regardless of the history."""
    check_consistency(request.consistency)
    check_budget(request.budget)
    check_limits(request.limits)
    if request.failed_cas not in ("nothing", "observes"):
        raise UsageError(f"--failed-cas is {request.failed_cas!r}", way_out="use --failed-cas nothing or --failed-cas observes")
    if request.order not in ("lines", "times", "both"):
        raise UsageError(f"--order is {request.order!r}", way_out="use --order lines, --order times or --order both")
    for pair in request.renamed:
        if not all(pair.partition("=")):
            raise UsageError(f"--rename {pair!r} is not OLD=NEW", way_out="write it like --rename strong-read=read")


def check_budget(budget: Budget) -> None:
    """Raise UsageError if the checkers' time or memory limit is out of range."""
    timeout, memory = budget
    if not 0 <= timeout <= MAX_TIMEOUT_S:  # also refuses NaN
        raise UsageError(f"--timeout is {timeout:g}", way_out="use a positive number of seconds, such as --timeout 600")
    if not 1 <= memory <= MAX_MEMORY_MB:
        raise UsageError(f"--memory is {memory}", way_out="use a positive number of MB, such as --memory 8192")


def check_seed(seed: int, option: str = "--seed") -> None:
    """Raise UsageError for a negative seed, because Python treats -7 like 7."""
    if seed < 0:
        raise UsageError(f"{option} is {seed}", way_out=f"give a whole number from 0 up, such as {option} 7")


def parse_key_values(values: Iterable[str], flag: str) -> dict[str, str]:
    """Parse `key=value` strings into a dict. A repeated key prints a warning and its last value wins. Raise UsageError without "="."""
    pairs: dict[str, str] = {}
    for text in values:
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise UsageError(f"{flag} {text!r} is not key=value", way_out=f"write it as {flag} name=value")
        if pairs.get(key, value) != value:
            print(f"warning: {flag} {key}= is given more than once; using {_mask_value(key, value)}", file=sys.stderr)
        pairs[key] = value
    return pairs


def _mask_value(key: str, value: str) -> str:
    is_secret = re.search("pass|secret|token", key) and not value.startswith("env:")
    return MASK if is_secret else str(mask_option(value))


def parse_json_options(values: Iterable[str], flag: str = "-o") -> dict[str, Any]:
    """Parse ["total=100"] into {"total": 100}. Values are JSON if they parse, otherwise text. Hyphens in names become underscores."""
    options: dict[str, Any] = {}
    for name, value in parse_key_values(values, flag).items():
        try:
            options[name.replace("-", "_")] = msgspec.json.decode(value)
        except msgspec.DecodeError:
            options[name.replace("-", "_")] = value
        except RecursionError as error:
            raise UsageError(f"{flag} {name}=… is nested too deeply", way_out="give a simpler value") from error
    return options


def split_list_option(values: str | Iterable[str]) -> list[str]:
    """Return the items of a list option, given as a,b or by repeating the option."""
    texts = [values] if isinstance(values, str) else values
    return [part.strip() for text in texts for part in text.split(",") if part.strip()]


def normalize_labels(values: str | Sequence[str]) -> str | list[str]:
    """Convert the values of `--label` to the plan's format: a string for one label, a list for several."""
    return values if isinstance(values, str) else values[0] if len(values) == 1 else list(values) or ""


def parse_duration_option(text: str) -> float:
    """Parse the value of `--for` into seconds. Raise UsageError if it is invalid or more than a day."""
    seconds = parse_plain_time(text) or 0.0
    if not 0 < seconds <= DAY_S:
        raise UsageError(
            f"--for {text} is not a valid duration", way_out="use a number with a unit, such as --for 30s, 500ms or 2m; at most 24h"
        )
    return seconds
