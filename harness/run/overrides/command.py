"""Formats the command that repeats a run with its fixes."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.secrets.password_syntax import is_secret_name
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import format_path
from splitbrain.harness.run.preparation.run_commands import list_project_options
from splitbrain.harness.store.plan import Plan


def format_command(plan: Plan, client_options: Sequence[str], other_options: Sequence[str]) -> str:
    """Return the command for the user's plan. `client_options`, each as NAME=VALUE, replace the plan's own."""
    words = ["splitbrain", "run"]
    if plan.target:
        words.append(_shorten(plan.target))
    words += list_project_options(plan)
    options = {
        "--via": plan.via,
        "--workload": _shorten(plan.workload),
        "--schedule": _shorten(plan.schedule),
        "--nemesis": ",".join(plan.nemesis_words),
        "--time-limit": "" if plan.time_limit == defaults.TIME_LIMIT else f"{plan.time_limit:g}",
        "--max-outage": plan.max_outage,
        "--max-latency": plan.max_latency,
        "--max-loss": plan.max_loss,
    }
    words += [word for option, value in options.items() if value for word in (option, value)]
    words += _format_target_options(plan.target_options | dict(option.split("=", 1) for option in client_options))
    return shlex.join([*words, *other_options])


def _shorten(name: str) -> str:
    return format_path(os.path.relpath(name)) if os.path.isabs(name) else name


def _format_target_options(options: Mapping[str, Any]) -> list[str]:
    """Format the options of several targets, so without knowing which of them are declared as secret."""
    words = []
    for name, value in options.items():
        text = str(mask_option(value))
        if not text.startswith("env:") and is_secret_name(name):
            text = "env:NAME"
        words += ["-o", f"{name}={text}"]
    return words
