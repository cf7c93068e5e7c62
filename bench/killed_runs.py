"""Signals a whole `splitbrain run` at seeded moments, heals as the manual says, and lists what is then left on this machine.

    ./dev bench killed_runs compose.yaml [--trials 1-20] [--signal rotate|all|KILL|TERM|INT] [--seed N] [-- ARGUMENTS OF RUN]

The project needs a finding with a fix, so that there is a rehearsal. Each phase of the run is cut into equal spans, and each span gets
one random moment; `--seconds` gives the lengths of the phases. What is left is found without Splitbrain's records: it is whatever Docker,
`losetup` and `nft` did not list before, and any process or temporary file of the trial. So run it as root, on an otherwise idle Engine.
It prints one line for each trial, and exits with 1 unless every trial was signalled and left nothing.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

SPLITBRAIN = [sys.executable, "-P", "-m", "splitbrain"]
SIGNALS = ("KILL", "TERM", "INT")
RUN_LINE = r"^run \S+-([0-9a-f]{6}), seed"
PHASES = (("start", "", 4), ("rows", RUN_LINE, 10), ("rehearsal", "^rehearsing the fixes", 6))  # (name, its first line, moments)
LISTINGS = {
    "container": "docker ps --all --format {{.Names}}",
    "network": "docker network ls --format {{.Name}}",
    "volume": "docker volume ls --quiet",
    "image": "docker images --all --quiet",
    "loop device": "losetup --noheadings --raw --output NAME,BACK-FILE",
    "nft": "nft list tables",
    "link": "find /run /dev -maxdepth 1 -name splitbrain-*",
}
EXIT_LIMIT_S, SECOND_LOOK_S, POLL_INTERVAL_S = 120.0, 1.0, 0.02


class Moment(NamedTuple):
    """The time of a signal, counted from the first output that matches `pattern`."""

    phase: str
    pattern: str
    delay_s: float


def draw_moments(seed: int, lengths_s: Sequence[float]) -> list[Moment]:
    """Return the twenty moments in order."""
    rng = random.Random(seed)
    return [
        Moment(name, pattern, (span + rng.random()) * length_s / count)
        for (name, pattern, count), length_s in zip(PHASES, lengths_s, strict=True)
        for span in range(count)
    ]


def list_things(temporary: Path) -> set[str]:
    """Return what exists on the machine, and the files and processes of the trial with this $TMPDIR."""
    things = {f"file {path.name}" for path in temporary.iterdir()}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"TMPDIR={temporary}".encode() in (process / "environ").read_bytes().split(b"\0"):
                things.add(f"process {process.name} {(process / 'cmdline').read_text().replace(chr(0), ' ')[:120]}")
    for kind, command in LISTINGS.items():
        things |= {f"{kind} {line}" for line in subprocess.check_output(command.split(), text=True).splitlines()}
    return things


def await_moment(run: subprocess.Popen[bytes], log: Path, moment: Moment) -> bool:
    """Return True at the moment, or False if the run ends first."""
    while run.poll() is None and not re.search(moment.pattern, log.read_text(), re.MULTILINE):
        time.sleep(POLL_INTERVAL_S)
    with contextlib.suppress(subprocess.TimeoutExpired):
        run.wait(moment.delay_s)
    return run.returncode is None


def play_trial(folder: Path, arguments: Sequence[str], moment: Moment, name: str) -> tuple[bool, str]:
    """Return whether the trial has passed, and its description. `folder` has the project, and gets the logs."""
    log, temporary = folder / "run.log", folder / "tmp"
    temporary.mkdir()
    env = os.environ | {"TMPDIR": str(temporary), "XDG_STATE_HOME": str(folder / "state")}
    before = list_things(temporary)
    with log.open("w") as output:
        run = subprocess.Popen(
            [*SPLITBRAIN, "run", *arguments], cwd=folder, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0
        )
    began = time.monotonic()
    try:
        is_signalled = await_moment(run, log, moment)
    except KeyboardInterrupt:  # it does not reach the run's process group
        run.terminate()
        run.wait()
        raise
    last_line = "".join(log.read_text().splitlines()[-1:])[:60]
    when = f"{time.monotonic() - began:.0f} s in all, after {last_line!r}"
    if is_signalled:
        send = os.killpg if name == "INT" else os.kill  # a terminal signals the whole group
        send(run.pid, signal.Signals[f"SIG{name}"])
    try:
        end = f"exit {run.wait(EXIT_LIMIT_S)}" if is_signalled else "ENDED BEFORE THE SIGNAL"
    except subprocess.TimeoutExpired:
        run.kill()
        run.wait()
        end = "IGNORED THE SIGNAL"
    printed = re.search(RUN_LINE, log.read_text(), re.MULTILINE)
    words = ["heal", printed[1]] if printed else ["heal", "--compose", "./compose.yaml"]
    heal = subprocess.run([*SPLITBRAIN, *words], cwd=folder, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    (folder / "heal.log").write_text(heal.stdout + heal.stderr)
    left = list_things(temporary)
    time.sleep(SECOND_LOOK_S)
    left = (left | list_things(temporary)) - before
    summary = "".join(heal.stdout.splitlines()[-1:])
    has_passed = end.startswith("exit") and not heal.returncode and not left
    return has_passed, f"{when}: {end}; {' '.join(words)}: {summary!r}; left: {', '.join(sorted(left)) or 'nothing'}"


def main() -> int:
    """Play the chosen trials."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("file", type=Path, help="a Compose file that needs no other file")
    parser.add_argument("arguments", nargs="*", default=["--offline"], help="for `splitbrain run`")
    parser.add_argument("--trials", default="1-20", help="one number, or a range")
    parser.add_argument("--signal", default="rotate", choices=["rotate", "all", *SIGNALS])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, nargs=3, default=[10, 100, 50], metavar=("START", "ROWS", "REHEARSAL"))
    options = parser.parse_intermixed_args()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it, and so would the run
    first, _, last = options.trials.partition("-")
    moments, failures = draw_moments(options.seed, options.seconds), 0
    for number in range(int(first), int(last or first) + 1):
        moment = moments[number - 1]
        for name in {"all": SIGNALS, "rotate": [SIGNALS[(number - 1) % len(SIGNALS)]]}.get(options.signal, [options.signal]):
            folder = Path(tempfile.mkdtemp(prefix=f"killed-run-{number}-{name}-"))
            shutil.copy(options.file, folder / "compose.yaml")
            has_passed, description = play_trial(folder, options.arguments, moment, name)
            outcome = "ok" if has_passed else f"FAILED (see {folder})"
            print(f"{number:2} SIG{name:4} {outcome}: {moment.phase} + {moment.delay_s:.1f} s, {description}", flush=True)
            failures += not has_passed
            if has_passed:
                shutil.rmtree(folder)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
