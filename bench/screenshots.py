"""Takes the pictures of report.html that the README and the manual show, and fills in their tables of assessments.

    ./dev bench screenshots [--all FOLDER] [--stale-read RUN] [--cycle RUN]
    ./dev bench screenshots --assessment RUN    only the screen in "Read the result", from any assessment with a finding
    ./dev bench screenshots --tutorial RUN      only the screen and the picture of examples/power-cut, for the README and the tutorial
    ./dev bench screenshots --failover RUN      only the picture of the first run in "Test a failover"
    ./dev bench screenshots --application RUN   only the picture of the broken pool, for the guide to an application's failover

An assessment is checked again first, so a stored one gets today's wording.

Each picture comes from a real run, which is made unless its folder is given. The pictures go to docs/images/. With --all, whole pages in
the light, dark and narrow layouts also go to FOLDER. Pictures need Chromium, and new runs what `splitbrain doctor` asks for.
"""

from __future__ import annotations

import argparse
import contextlib
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from PIL import Image

from splitbrain.harness.check.checking import check_run
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.commands.open_command import ensure_report_page
from splitbrain.harness.cli.commands.show_command import load_or_check_results
from splitbrain.harness.cli.stored_verdict import format_results
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.summary import choose_headline_anomaly

TOP = Path(__file__).resolve().parents[1]
IMAGES = TOP / "docs" / "images"
PAGES_WITH_TABLES = (TOP / "README.md", TOP / "docs" / "getting-started.md", TOP / "docs" / "concepts" / "verdicts.md")
THROUGH_TABLE = re.compile(r".*?^  finding 1 .*?^  failure .*?(?=\n\n|\Z)", re.MULTILINE | re.DOTALL)
MAX_BYTES, MAX_ATTEMPTS = 150_000, 3
RUNS = {
    "stale-read": "quorum_store --workload register --nemesis partition -o mode=lww -o r=1 -o w=1 --time-limit 5 --seed 7",
    "cycle": "postgres --nodes 1 --workload list-append -o isolation=repeatable-read --consistency serializable --time-limit 8 --seed 1",
}


class Layout(NamedTuple):
    """A browser window. With `whole_cards`, its picture ends after the last card that fits."""

    width: int
    height: int
    dark: bool = False
    whole_cards: bool = False


FIRST_SCREEN = Layout(1280, 800)
WITH_NEXT_STEP = Layout(1280, 878)
WITH_TIMELINE = Layout(1280, 2015)
ASSESSMENTS = ("assessment", "tutorial")
ROW_HEIGHT, HEIGHT_WITHOUT_ROWS = 38, 760  # of an assessment's page, down to the end of its first finding
CARD_GAP = 12
LAYOUTS = {"light": Layout(1280, 2600), "dark": Layout(1280, 2600, dark=True), "narrow": Layout(390, 3600)}
MIN_WINDOW_WIDTH = 500  # Chromium opens no narrower window, so a narrower page is shown in a frame


def classify(anomaly: Anomaly | None) -> str:
    """Return the name of the picture that an anomaly illustrates, or ""."""
    if anomaly is None:
        return ""
    return "stale-read" if anomaly.kind == "stale-read" else "cycle" if anomaly.type.startswith(("G", "lost-update")) else ""


def leads_with(folder: Path, name: str) -> bool:
    """Return whether the report of a run starts with the finding that the picture is named after."""
    results = load_or_check_results(folder)
    return results.valid is False and classify(choose_headline_anomaly(results)) == name


def make_run(name: str, store: Path) -> Path:
    """Run the test for a picture until it finds its anomaly, and return the run folder."""
    for _ in range(MAX_ATTEMPTS):
        command = [sys.executable, "-P", "-m", "splitbrain", "run", *RUNS[name].split(), "--quiet", "--no-html", "--store", str(store)]
        code = subprocess.run(command, check=False).returncode
        if code == 1 and leads_with(folder := (store / "latest").resolve(), name):
            return folder
        if code not in (0, 1, 2):
            break
    sys.exit(f"error: `splitbrain run {RUNS[name]}` did not find the anomaly for {name}.\nhint: give a run that did: --{name} RUN")


def write_report(run: Path, project: Path) -> Path:
    """Write the report of a copy of the run in `project`, so that its commands name `store/RUN` and no path of this machine."""
    folder = Path("store", run.resolve().name)
    shutil.copytree(run, project / folder, ignore=shutil.ignore_patterns("report.html"))
    with contextlib.chdir(project):
        return ensure_report_page(folder).resolve()


def crop_to_whole_cards(picture: Image.Image) -> Image.Image:
    """Return the picture down to its last stripe of plain background."""
    for bottom in range(picture.height, CARD_GAP, -1):
        if picture.crop((0, bottom - CARD_GAP, picture.width, bottom)).getcolors(maxcolors=1):
            return picture.crop((0, 0, picture.width, bottom))
    return picture


def take_screenshot(page: Path, layout: Layout, out: Path) -> None:
    """Save what Chromium shows of a page as a PNG, with fewer colours if it would be too large."""
    with tempfile.TemporaryDirectory() as scratch:
        frame, raw = Path(scratch, "frame.html"), Path(scratch, "raw.png")
        size = f'width="{layout.width}" height="{layout.height}"'
        frame.write_text(f'<body style="margin: 0"><iframe src="{page.resolve().as_uri()}" {size} style="border: 0"></iframe>')
        options = [
            *("--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--hide-scrollbars", "--disable-lcd-text"),
            f"--user-data-dir={scratch}/profile",
            f"--blink-settings=preferredColorScheme={0 if layout.dark else 1}",
            f"--window-size={max(layout.width, MIN_WINDOW_WIDTH)},{layout.height + 200}",  # the window's frame takes some of the height
            "--virtual-time-budget=5000",  # lets the plots finish
            f"--screenshot={raw}",
        ]
        shown = frame if layout.width < MIN_WINDOW_WIDTH else page.resolve()
        subprocess.run(["chromium", *options, shown.as_uri()], check=True, capture_output=True, timeout=180)
        picture = Image.open(raw).convert("RGB").crop((0, 0, layout.width, layout.height))
        if layout.whole_cards:
            picture = crop_to_whole_cards(picture)
        picture.save(out, optimize=True)
        if layout not in LAYOUTS.values() and out.stat().st_size > MAX_BYTES:
            picture.quantize(256, Image.Quantize.MAXCOVERAGE, kmeans=2, dither=Image.Dither.NONE).save(out, optimize=True)
    print(f"{out}: {out.stat().st_size / 1000:.0f} kB", flush=True)


def take_failover_pictures(run: Path) -> None:
    """Write the report of a failover, down to its timeline."""
    with tempfile.TemporaryDirectory() as project:
        page = write_report(run, Path(project))
        take_screenshot(page, WITH_TIMELINE, IMAGES / "report-failover-full.png")


def show_assessment(name: str, run: Path) -> None:
    """Put an assessment's first finding and table between the markers `verdict: NAME`. The tutorial's also gets its picture."""
    run = run.resolve()
    with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):  # so that the verdict names `store/RUN`
        checked = Path(shutil.copytree(run, Path("store", run.name)))
        _, results = check_run(checked, CheckRequest())
        verdict = make_report(results).format()
        if (excerpt := THROUGH_TABLE.match(verdict)) is None:
            sys.exit(f"error: {run} is no assessment with a finding.\nhint: give the folder of a plain `splitbrain run` on a Compose file")
        if name == "tutorial" and shutil.which("chromium") is None:
            print("warning: report-tutorial.png stays as it is, because Chromium is not installed", file=sys.stderr)
        elif name == "tutorial":
            (checked / "results.json").write_bytes(format_results(results))
            page = write_report(checked, Path(scratch, "project"))
            height = HEIGHT_WITHOUT_ROWS + ROW_HEIGHT * len(results.assessment)
            take_screenshot(page, Layout(FIRST_SCREEN.width, height, whole_cards=True), IMAGES / f"report-{name}.png")
    block = re.compile(rf"(<!-- verdict: {name} -->\n).*?(<!-- end of verdict -->)", re.DOTALL)
    for path in PAGES_WITH_TABLES:
        path.write_text(block.sub(lambda match: f"{match[1]}\n```text\n{excerpt[0]}\n  ...\n```\n\n{match[2]}", path.read_text()))


def main() -> int:
    """Write the pictures. Return 1 if one for the manual is too large."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--all", type=Path, metavar="FOLDER", help="also write every layout to this folder")
    for name in RUNS:
        parser.add_argument(f"--{name}", dest=name, type=Path, metavar="RUN", help="use this run folder instead of a new run")
    for name in ASSESSMENTS:
        parser.add_argument(f"--{name}", type=Path, metavar="RUN", help="show only this assessment")
    parser.add_argument("--failover", type=Path, metavar="RUN", help="take only the pictures of this run of the failover guide")
    parser.add_argument("--application", type=Path, metavar="RUN", help="take only the picture of this run with a broken pool")
    options = vars(parser.parse_args())
    if assessments := [name for name in ASSESSMENTS if options[name]]:
        for name in assessments:
            show_assessment(name, options[name])
        return 0
    if shutil.which("chromium") is None:
        sys.exit("error: Chromium is not installed.\nhint: apt-get install chromium")
    if options["failover"]:
        take_failover_pictures(options["failover"])
        return 0
    if options["application"]:
        with tempfile.TemporaryDirectory() as project:
            take_screenshot(write_report(options["application"], Path(project)), WITH_NEXT_STEP, IMAGES / "report-application.png")
        return 0
    for name in RUNS:
        if (folder := options[name]) is not None and not ((folder / "plan.toml").is_file() and leads_with(folder, name)):
            sys.exit(f"error: {folder} is not a run whose first finding is {name}.\nhint: omit --{name} to make one")
    IMAGES.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as project:
        for name in RUNS:
            page = write_report(options[name] or make_run(name, Path(project, "runs")), Path(project))
            take_screenshot(page, FIRST_SCREEN, IMAGES / f"report-{name}.png")
            for style, layout in LAYOUTS.items() if options["all"] else ():
                options["all"].mkdir(parents=True, exist_ok=True)
                take_screenshot(page, layout, options["all"] / f"report-{name}-{style}.png")
    too_large = [path.name for path in IMAGES.glob("report-*.png") if path.stat().st_size > MAX_BYTES]
    if too_large:
        print(f"error: larger than {MAX_BYTES // 1000} kB: {', '.join(too_large)}", file=sys.stderr)
    return 1 if too_large else 0


if __name__ == "__main__":
    sys.exit(main())
