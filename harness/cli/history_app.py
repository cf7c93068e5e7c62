"""Declares the commands that read a history: check, explain, open and convert."""

# ruff: noqa: B006
from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from splitbrain.harness.cli.command_classes import Command
from splitbrain.harness.cli.repeated_options import RepeatWarningCommand
from splitbrain.harness.cli.shared_options import (
    CHECKING,
    AllowCode,
    CheckMemory,
    CheckTimeout,
    Consistency,
    Details,
    Json,
    Junit,
    MaxLatency,
    MaxLoss,
    MaxOutage,
    Store,
    flag,
    seconds,
    value,
)
from splitbrain.harness.core.settings import defaults

MINIMIZING = "Minimizing"
app = typer.Typer()

Model = Annotated[
    str, value("MODEL", "Workload or model from `splitbrain list models`, or FILE.py:Class (default: inferred from the history).", "--as")
]
Format = Annotated[
    str, value("NAME", "Input format from `splitbrain list formats`, or FILE.py (default: auto, detected from the content).")
]
FailedCas = Annotated[
    str, value("MODE", "What a failed compare-and-set implies: `nothing`, or `observes` that the value differed.", group=CHECKING)
]
Order = Annotated[str, value("MODE", "What shows real time in a file: its `lines`, its `times`, or `both`.", group=CHECKING)]
Rename = Annotated[list[str], value("OLD=NEW", "Check a file's operation under another name; repeatable.", group=CHECKING)]
Skip = Annotated[list[str], value("NAME", "Leave out a file's operations with this name; repeatable.", group=CHECKING)]
CheckerOptions = Annotated[
    list[str], value("KEY=VALUE", "Checker option; repeatable. See `splitbrain list checkers`.", "-o", "--option", group=CHECKING)
]


@app.command(cls=RepeatWarningCommand)
def check(
    paths: Annotated[list[Path], typer.Argument(help="Run folders or history files.")],
    as_: Model = "",
    format: Format = "auto",
    consistency: Consistency = "",
    failed_cas: FailedCas = "nothing",
    option: CheckerOptions = [],
    order: Order = "both",
    rename: Rename = [],
    skip: Skip = [],
    max_outage: MaxOutage = "",
    max_latency: MaxLatency = "",
    max_loss: MaxLoss = "",
    require_faults: Annotated[bool, flag("--require-faults", "Report UNKNOWN if a fault could not be injected.", CHECKING)] = False,
    timeout: CheckTimeout = defaults.CHECK_TIMEOUT,
    memory: CheckMemory = defaults.CHECK_MEMORY_MB,
    details: Details = False,
    json: Json = False,
    junit: Junit = None,
    allow_code: AllowCode = False,
) -> int:
    """Check a history file or a stored run for anomalies.

    Reads Splitbrain's histories and those of other tools, such as Jepsen.

    Exit codes: 0 valid, 1 invalid, 2 unknown. With several paths, the worst verdict decides.

    Examples:
        splitbrain check history.edn
        splitbrain check history.edn --as list-append --consistency serializable
        splitbrain check store/latest --details
    """
    from splitbrain.harness.check.jobs.case import Budget, CheckRequest
    from splitbrain.harness.cli.commands.check_command import check_command
    from splitbrain.harness.cli.options import parse_json_options

    request = CheckRequest(
        as_, format, consistency, Budget(timeout, memory), failed_cas, require_faults, parse_json_options(option), allow_code
    )
    request = request._replace(order=order, renamed=tuple(rename), skipped=tuple(skip))
    request = request._replace(max_outage=max_outage, max_latency=max_latency, max_loss=max_loss)
    return check_command(paths, request, json, details, junit)


@app.command(cls=RepeatWarningCommand)
def explain(
    path: Annotated[Path, typer.Argument(help="Run folder or history file.")],
    anomaly: Annotated[str, value("TYPE", "Only anomalies of this type (default: all; with --minimize, the first).")] = "",
    most: Annotated[int, value("N", "Number of anomalies to explain in full.")] = defaults.MOST_EXPLAINED,
    dot: Annotated[Path | None, value("FILE", "Write dependency cycles as Graphviz graphs.")] = None,
    as_: Model = "",
    format: Format = "auto",
    minimize: Annotated[bool, flag("--minimize", "Write a history with only the operations that show the anomaly.", MINIMIZING)] = False,
    out: Annotated[
        Path | None, value("FILE", "Output file (default: RUN/minimal.jsonl or ./NAME.minimal.jsonl).", group=MINIMIZING)
    ] = None,
    patience: Annotated[
        float, seconds("Time limit; the smallest history so far is written.", group=MINIMIZING)
    ] = defaults.MINIMIZE_PATIENCE,
    consistency: Consistency = "",
    max_outage: MaxOutage = "",
    max_latency: MaxLatency = "",
    max_loss: MaxLoss = "",
    failed_cas: FailedCas = "nothing",
    option: CheckerOptions = [],
    order: Order = "both",
    rename: Rename = [],
    skip: Skip = [],
    timeout: CheckTimeout = defaults.CHECK_TIMEOUT,
    memory: CheckMemory = defaults.CHECK_MEMORY_MB,
    allow_code: AllowCode = False,
) -> int:
    """Explain each anomaly of a history step by step.

    Shows a timeline, the operations involved, and the evidence for each step.

    Examples:
        splitbrain explain store/latest
        splitbrain explain history.edn --minimize --out small.jsonl
    """
    from splitbrain.harness.check.jobs.case import Budget, CheckRequest
    from splitbrain.harness.cli.commands.explain_command import OutputOptions, explain_command
    from splitbrain.harness.cli.options import parse_json_options

    request = CheckRequest(as_, format, consistency, Budget(timeout, memory), failed_cas, False, parse_json_options(option), allow_code)
    request = request._replace(order=order, renamed=tuple(rename), skipped=tuple(skip))
    request = request._replace(max_outage=max_outage, max_latency=max_latency, max_loss=max_loss)
    return explain_command(path, request, OutputOptions(minimize, out, anomaly, most, patience, dot))


@app.command("open", cls=RepeatWarningCommand)
def open_(
    what: Annotated[str, typer.Argument(help="Run folder, run name or history file.")] = "latest",
    store: Store = defaults.STORE,
    out: Annotated[Path | None, value("FILE", "Where to write the report of a history file (default: a new temporary file).")] = None,
    as_: Model = "",
    format: Format = "auto",
    consistency: Consistency = "",
    failed_cas: FailedCas = "nothing",
    option: CheckerOptions = [],
    order: Order = "both",
    rename: Rename = [],
    skip: Skip = [],
    timeout: CheckTimeout = defaults.CHECK_TIMEOUT,
    memory: CheckMemory = defaults.CHECK_MEMORY_MB,
    allow_code: AllowCode = False,
) -> int:
    """Open the HTML report of a run or a history file.

    The report has the verdict, a diagram of each finding, and plots of the run on one time axis.

    Examples:
        splitbrain open
        splitbrain open history.edn --out report.html
    """
    from splitbrain.harness.check.jobs.case import Budget, CheckRequest
    from splitbrain.harness.cli.commands.open_command import open_command
    from splitbrain.harness.cli.options import parse_json_options

    request = CheckRequest(as_, format, consistency, Budget(timeout, memory), failed_cas, False, parse_json_options(option), allow_code)
    request = request._replace(order=order, renamed=tuple(rename), skipped=tuple(skip))
    return open_command(what, store, allow_code, request=request, out=out)


@app.command(cls=Command)
def convert(
    source: Annotated[Path, typer.Argument(metavar="IN", help="Run folder or history file.")],
    to: Annotated[Path, typer.Argument(metavar="OUT", help="File to write: .jsonl (Splitbrain), .edn (Jepsen) or .json (elle-cli).")],
    format: Annotated[str, value("NAME", "Input format (default: auto, detected from the content).")] = "auto",
    to_format: Annotated[str, value("NAME", "Output format: jsonl, edn or json (default: from the extension of OUT).", "--to")] = "",
) -> int:
    """Convert a history to another format.

    The output can be read by Jepsen, Elle, Knossos, elle-cli or Porcupine.

    Examples:
        splitbrain convert store/latest history.edn
    """
    from splitbrain.harness.cli.commands.convert_command import convert_command

    return convert_command(source, to, format, to_format)
