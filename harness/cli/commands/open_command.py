"""`splitbrain open`: opens the HTML report of a stored run or a history file in the browser, and writes it first if necessary.

Runs of a series (matrix, pacelc) have no report.html until it is requested. A history file is checked first, and its report goes to a new
temporary file, so nothing is written next to it. The path is printed, for users without a browser.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import webbrowser
from pathlib import Path

import msgspec

from splitbrain.harness.check.checking import check_run
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.commands.show_command import load_or_check_results
from splitbrain.harness.cli.options import validate_request
from splitbrain.harness.cli.stored_verdict import format_results, warn_about_untrusted_code
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.files import is_regular_file, read_regular_file, replace_file
from splitbrain.harness.store.kinds import find_plan, is_stored_run
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import find_stored_run
from splitbrain.harness.store.trust import is_own_page, record_page

HEAD_BYTES = 1024  # a report names its generator within these


def open_command(what: str, store: str, allow_code: bool = False, request: CheckRequest | None = None, out: Path | None = None) -> int:
    """Print the page's path and open it. Return 0 whatever the verdict, and even if there is no browser."""
    request = (request or CheckRequest())._replace(allow_code=allow_code)
    validate_request(request)
    if out is not None:
        _check_destination(out)
    path = _find_run_or_history(what, Path(store))
    if is_stored_run(path) and not _format_check_options(request):
        page = _open_stored_run(path, allow_code, out)
    else:  # with other options, a run gets another verdict, which must not replace its own report
        page = _check_and_write(path, request, out)
    print(escape_line(str(page)))
    _open_in_browser(page.absolute())
    return 0


def _open_in_browser(page: Path) -> None:
    """Open the page where there is a desktop; a text browser would take over this terminal."""
    if "WSL_DISTRO_NAME" in os.environ and "BROWSER" not in os.environ and shutil.which("explorer.exe"):  # the browser is on Windows
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            windows_path = subprocess.run(["wslpath", "-w", page], capture_output=True, check=True).stdout.rstrip(b"\n")
            if not set(windows_path) & set(b",="):  # Explorer splits its arguments there, and would open something else
                subprocess.run(["explorer.exe", windows_path], capture_output=True, check=False)
    elif sys.platform == "darwin" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys():
        webbrowser.open(page.as_uri())


def _find_run_or_history(what: str, store: Path) -> Path:
    """Return a run folder, a history file, or a folder that holds one history (as Cobra writes them)."""
    if os.path.exists(what) and not os.path.isdir(what):
        return Path(what)
    try:
        return find_stored_run(store, what)
    except UsageError as error:
        if os.path.isdir(what):
            return Path(what)
        if Path(what).suffix:
            raise UsageError(f"{what} does not exist", way_out="give a history file, or a run from `splitbrain list runs`") from error
        raise


def _open_stored_run(folder: Path, allow_code: bool, out: Path | None) -> Path:
    results = load_or_check_results(folder, allow_code)
    if not allow_code:
        warn_about_untrusted_code(folder)
    try:
        return ensure_report_page(folder, results) if out is None else _write_elsewhere(make_report(results).render_page(), folder, out)
    except SplitbrainError:
        print(make_report(results).format_run(), flush=True)
        raise


def _check_and_write(path: Path, request: CheckRequest, out: Path | None) -> Path:
    try:
        case, results = check_run(path, request)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", way_out="give a run folder or a history file") from error
    results = msgspec.json.decode(format_results(results), type=Results)  # masks passwords, as in a stored run
    return _write_elsewhere(make_report(results, case).render_page(_format_check_options(request)), path, out)


def _format_check_options(request: CheckRequest) -> list[str]:
    """Return the command line options that repeat this request, without those that have their default."""
    default = CheckRequest()
    options = [
        ("--as", request.as_model, default.as_model),
        ("--format", request.format, default.format),
        ("--consistency", request.consistency, default.consistency),
        ("--failed-cas", request.failed_cas, default.failed_cas),
        ("--order", request.order, default.order),
        *(("--rename", pair, "") for pair in request.renamed),
        *(("--skip", name, "") for name in request.skipped),
        ("--timeout", f"{request.budget.timeout_s:g}", f"{default.budget.timeout_s:g}"),
        ("--memory", str(request.budget.memory_mb), str(default.budget.memory_mb)),
        *(("-o", f"{name}={msgspec.json.encode(value).decode()}", "") for name, value in request.options.items()),
    ]
    return [word for flag, value, unchanged in options if value != unchanged for word in (flag, value)]


def ensure_report_page(folder: Path, results: Results | None = None) -> Path:
    """Return the path of the run's report.html, writing it if it is missing, stale, or was not rendered on this machine.

    A page from elsewhere is not trusted, because it can contain any script. merged.log is written whenever the page is.
    """
    from splitbrain.harness.report.page.write import PAGE_FILE, PAGE_MARK, store_page
    from splitbrain.harness.store.plan import is_recorded

    results = results or load_or_check_results(folder)
    path, results_file = folder / PAGE_FILE, folder / "results.json"
    stored = read_regular_file(path)
    is_current = PAGE_MARK.encode() in stored[:HEAD_BYTES] and is_own_page(stored)
    if is_current and is_regular_file(results_file) and path.stat().st_mtime >= results_file.stat().st_mtime:
        return path
    report = make_report(results)
    html = report.render_page()
    if not os.access(folder, os.W_OK):
        return _write_elsewhere(html, folder, None)
    report.write_log()  # first: if it fails, the page is marked to be written again
    store_page(folder, html, results)
    record_page(read_regular_file(path), lasting=is_recorded(find_plan(folder)))  # reading a foreign run writes nothing outside it
    return path


def _check_destination(out: Path) -> None:
    """Raise UsageError unless the path is new or holds an earlier report."""
    if not os.path.isdir(out.absolute().parent):
        raise UsageError(f"{out} cannot be written: its folder does not exist", way_out="create the folder, or give another path to --out")
    if os.path.lexists(out) and b'<meta name="generator" content="Splitbrain report' not in read_regular_file(out)[:HEAD_BYTES]:
        raise UsageError(f"{out} exists and is not a Splitbrain report", "it was not changed", "give a new file name to --out")


def _write_elsewhere(html: str, source: Path, out: Path | None) -> Path:
    """Write the page about `source` to `out`, or else to a new temporary file, and return its path."""
    try:
        if out is not None:
            replace_file(out, html)
            return out
        return _write_temporary(html, source.stem)
    except OSError as error:
        message = f"{out or 'the report'} cannot be written: {error.strerror}"
        raise SetupError(message, way_out="free some space, or give another path to --out") from error


def _write_temporary(html: str, name: str) -> Path:
    """Write a page to a new temporary file that only the user can read, and return its path."""
    prefix = f"splitbrain-{re.sub(r'[^A-Za-z0-9_-]', '_', name)[:60]}-"
    with tempfile.NamedTemporaryFile("wb", prefix=prefix, suffix=".html", delete=False) as file:
        file.write(html.encode(errors="backslashreplace"))
    return Path(file.name)
