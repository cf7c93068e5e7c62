"""Declares the commands that need no cluster: list, show, open, serve and schema. The main app includes them."""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from splitbrain.harness.cli.shared_options import AllowCode, Details, Json, Store

app = typer.Typer()


@app.command("list")
def list_(
    what: Annotated[
        str, typer.Argument(help="targets, workloads, faults, schedules, clusters, checkers, models, formats, runs; default: their names.")
    ] = "",
    store: Store = "store",
) -> int:
    """List targets, workloads, faults, checkers, models, stored runs."""
    from splitbrain.harness.cli.commands.list_command import list_command

    return list_command(what, store)


@app.command()
def show(
    what: Annotated[str, typer.Argument(help="A run's folder or name (`latest`), or a target's or workload's name.")],
    store: Store = "store",
    details: Details = False,
    json: Json = False,
    allow_code: AllowCode = False,
) -> int:
    """Show a stored run's verdict, or the options of a target or workload. A run gives its verdict's exit code."""
    from splitbrain.harness.cli.commands.show_command import show_command

    return show_command(what, store, json, details, allow_code)


@app.command("open")
def open_(
    what: Annotated[str, typer.Argument(help="A run's folder or name.")] = "latest", store: Store = "store", allow_code: AllowCode = False
) -> int:
    """Open a run's page in the browser: the verdict, plots on one time axis, each finding with a picture."""
    from splitbrain.harness.cli.commands.open_command import open_command

    return open_command(what, store, allow_code)


@app.command()
def serve(
    store: Store = "store",
    host: Annotated[str, typer.Option(help="The address to listen on; any other than loopback lets others read the store.")] = "127.0.0.1",
    port: Annotated[int, typer.Option(help="The port; 0: any free one.")] = 8321,
) -> int:
    """Show the store in a browser: search and sort runs, compare two, follow one that runs."""
    from splitbrain.harness.cli.web.serve_command import serve_command

    return serve_command(store, host, port)


@app.command()
def schema() -> int:
    """Print the JSON Schema of results.json, which `--json` prints too."""
    from splitbrain.harness.store.results import format_schema

    sys.stdout.write(format_schema())
    return 0
