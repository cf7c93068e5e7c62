"""The ASGI application behind `splitbrain serve`, built on Starlette.

It lets users search, sort and compare stored runs, and watch a run in progress. Jinja escapes all text. Only stored runs are served, by
exact name. Requests with an unknown Host header are rejected, so that another website cannot read the store through the user's browser.
All paths begin with a token (token_guard.py), so the links in a page must be relative.
"""

from __future__ import annotations

import os
import re
import shlex
import tempfile
import zipfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import jinja2
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, JSONResponse, Response
from starlette.routing import Mount, Route

from splitbrain.harness.cli.commands.open_command import ensure_report_page
from splitbrain.harness.cli.web.listing import Listing, format_csv, list_settings, read_live_state, read_stored_results
from splitbrain.harness.cli.web.token_guard import TokenGuard
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import mask_bytes
from splitbrain.harness.core.settings.registry import ALLOW_CODE, UntrustedCodeError
from splitbrain.harness.report.assessment.rows import list_table_cells
from splitbrain.harness.report.fault_costs import list_cost_rows
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.summary import TABLE_LABEL
from splitbrain.harness.store.assessment import list_part_folders
from splitbrain.harness.store.files import iter_masked_blocks, list_regular_files
from splitbrain.harness.store.results import Results

# The op's own `error` field in a history line: it is the last field, or `node` follows it.
_ERROR_FIELD = re.compile(rb'"error": ?"(?:[^"\\]|\\.)*"(?=, ?"node":|}\s*$)')


def create_app(store: Path, hosts: Collection[str], token: str) -> Starlette:
    """Create the application for a store, below /TOKEN/. `hosts` lists the accepted values of the Host header."""
    listing = Listing(store)
    loaders = [jinja2.PackageLoader(f"splitbrain.harness.{package}", ".") for package in ("cli.web", "report.page")]  # one theme for both
    templates = jinja2.Environment(loader=jinja2.ChoiceLoader(loaders), autoescape=True)

    def render(name: str, **values: Any) -> HTMLResponse:
        return HTMLResponse(templates.get_template(name).render(**values))

    def find_run(request: Request) -> Path:
        folder = listing.folder(request.path_params["run"])
        if folder is None:
            raise HTTPException(404, "run not found")
        return folder

    async def serve_index(request: Request) -> Response:
        return render("store.html.jinja", rows=await run_in_threadpool(listing.rows), store=str(store))

    async def serve_report(request: Request) -> Response:
        folder = find_run(request)
        if read_stored_results(folder) is None and (await run_in_threadpool(read_live_state, folder))["running"]:
            return render("running.html.jinja", run=folder.name)
        try:
            for each in (folder, *list_part_folders(folder)):
                _reject_outside_links(each)
            temporary = await run_in_threadpool(ensure_report_page, folder)
            return FileResponse(temporary, background=None if temporary.parent == folder else BackgroundTask(temporary.unlink))
        except SplitbrainError as error:
            if isinstance(error, UntrustedCodeError):  # opening a page must never authorize running a stored run's code
                error.way_out = f"review that code, and if you trust it run: splitbrain show {shlex.quote(str(folder))} {ALLOW_CODE}"
            return render("running.html.jinja", run=folder.name, error=str(error))

    async def serve_state(request: Request) -> Response:
        return JSONResponse(await run_in_threadpool(read_live_state, find_run(request)))

    async def serve_zip(request: Request) -> Response:
        folder = find_run(request)
        temporary = await run_in_threadpool(_write_zip, folder)
        return FileResponse(temporary, filename=f"{folder.name}.zip", background=BackgroundTask(temporary.unlink))

    async def serve_comparison(request: Request) -> Response:
        sides: list[dict[str, Any]] = []
        for name in request.query_params.getlist("run")[:2]:
            folder = listing.folder(name)
            results = read_stored_results(folder) if folder is not None else None
            if folder is None or results is None:
                raise HTTPException(404, "run not found, or not checked yet")
            sides.append(_describe_side(name, folder, results))
        for side, other in zip(sides, reversed(sides), strict=True):
            side["alone"] = [setting for setting in side["plan"] if setting not in other["plan"]]
        return render("compare.html.jinja", sides=sides)

    async def serve_csv(request: Request) -> Response:
        return Response(format_csv(await run_in_threadpool(listing.rows)), media_type="text/csv")

    routes = [
        Route("/", serve_index),
        Route("/runs.csv", serve_csv),
        Route("/compare", serve_comparison),
        Route("/run/{run}", serve_report),
        Route("/run/{run}/state", serve_state),
        Route("/run/{run}/zip", serve_zip),
    ]
    guards = [Middleware(TokenGuard, token), Middleware(TrustedHostMiddleware, allowed_hosts=list(hosts), www_redirect=False)]
    return Starlette(routes=[Mount(f"/{token}", routes=routes)], middleware=guards)


def _reject_outside_links(folder: Path) -> None:
    """Raise UsageError if a run file is a symlink out of the run folder: a page or error message could leak the linked file."""
    for name in ("plan.toml", "history.jsonl", "events.jsonl", "trials.json"):
        if not Path(os.path.realpath(folder / name)).is_relative_to(folder.resolve()):
            raise UsageError(
                f"{name} of this run is a link to a file outside its folder", way_out="replace the link with a copy of the file"
            )


def _describe_side(name: str, folder: Path, results: Results) -> dict[str, Any]:
    """Return what the comparison shows of one run."""
    report = make_report(results)
    return {
        "name": name,
        "said": [part for part in report.list_parts() if part[0] != TABLE_LABEL],
        "costs": list_cost_rows(results) if results.assessed is None else list_table_cells(results),
        "details": "\n".join(report.format_details()),
        "plan": list_settings(folder),
    }


def _write_zip(folder: Path) -> Path:
    """Write the run folder to a temporary zip file and return its path. Symlinks are skipped, since they may point elsewhere.

    Runs from earlier releases have passwords in URLs. These are masked, except in operation values, which the verdict depends on.
    """
    with (
        tempfile.NamedTemporaryFile(suffix=".zip", delete=False) as temporary,
        zipfile.ZipFile(temporary, "w", zipfile.ZIP_DEFLATED) as archive,
    ):
        for path in list_regular_files(folder):
            name = f"{folder.name}/{path.relative_to(folder)}"
            entry = zipfile.ZipInfo.from_file(path, name, strict_timestamps=False)
            entry.compress_type = zipfile.ZIP_DEFLATED
            with archive.open(entry, "w") as file:
                file.writelines(_mask_errors(path) if path.name == "history.jsonl" else iter_masked_blocks(path))
    return Path(temporary.name)


def _mask_errors(history: Path) -> Iterator[bytes]:
    with history.open("rb") as file:
        for line in file:
            yield _ERROR_FIELD.sub(lambda match: mask_bytes(match[0]), line) if b"://" in line else line
