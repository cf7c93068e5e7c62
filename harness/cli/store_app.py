"""Declares the commands that need no cluster: list, show, serve and schema."""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from splitbrain.harness.cli.command_classes import Command
from splitbrain.harness.cli.shared_options import AllowCode, Details, Json, Store, value
from splitbrain.harness.core.settings import defaults

app = typer.Typer()


@app.command("list", cls=Command)
def list_(
    what: Annotated[
        str,
        typer.Argument(help="targets, workloads, faults, schedules, clusters, checkers, models, formats or runs (default: an overview)."),
    ] = "",
    store: Store = defaults.STORE,
) -> int:
    """List targets, workloads, faults, stored runs and more.

    Examples:
        splitbrain list
        splitbrain list faults
        splitbrain list runs
    """
    from splitbrain.harness.cli.commands.list_command import list_command

    return list_command(what, store)


@app.command(cls=Command)
def show(
    what: Annotated[str, typer.Argument(help="Run folder, run name or `latest`; or the name of a target or workload.")],
    store: Store = defaults.STORE,
    details: Details = False,
    json: Json = False,
    allow_code: AllowCode = False,
) -> int:
    """Show a run's verdict, or a target's or workload's options.

    Exit codes for a run: 0 valid, 1 invalid, 2 unknown.

    Examples:
        splitbrain show latest --details
        splitbrain show etcd
    """
    from splitbrain.harness.cli.commands.show_command import show_command

    return show_command(what, store, json, details, allow_code)


@app.command(cls=Command)
def serve(
    store: Store = defaults.STORE,
    host: Annotated[
        str, value("ADDRESS", "Address to listen on; beyond loopback, the token and the runs travel unencrypted.")
    ] = "127.0.0.1",
    port: Annotated[int, value("N", "Port to listen on; 0 picks a free one.")] = 8321,
) -> int:
    """Browse and compare stored runs in a web interface.

    Search and sort runs, compare two, or follow one that is in progress. Only the printed address, with its new token, works.

    Examples:
        splitbrain serve
        splitbrain serve --store nightly --port 8080
    """
    from splitbrain.harness.cli.web.serve_command import serve_command

    return serve_command(store, host, port)


@app.command(cls=Command)
def schema() -> int:
    """Print the JSON Schema of results.json.

    It also describes the output of `run --json` and `check --json`.

    Examples:
        splitbrain schema
    """
    from splitbrain.harness.store.results import format_schema

    sys.stdout.write(format_schema())
    return 0
