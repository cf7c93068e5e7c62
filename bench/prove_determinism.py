"""Checks that every recorded history and a real run give byte-identical results under three hash seeds.

    ./dev prove determinism [--again]

The cases are other projects' recorded histories, grouped by repository, and an invalid run of quorum_store whose results.json is compared
with a new `check`.
"""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from validation import TOP, Validation, run_splitbrain

CORPORA = TOP.parent / "shared" / "corpora"
SEEDS = ("0", "1", "4711")
FOLDER_HISTORIES = {"rubis-10000", "twitter-10000", "cock-G2", "yuga-G2-a"}


def find_histories() -> dict[str, list[Path]]:
    """Return the paths of the recorded histories, by the repository they come from."""
    found: dict[str, list[Path]] = {}
    if not CORPORA.is_dir():
        return found
    for path in sorted(CORPORA.rglob("*")):
        is_history = (
            path.name in FOLDER_HISTORIES if path.is_dir() else path.parent.name not in FOLDER_HISTORIES and path.name != "manifest.tsv"
        )
        if is_history:
            found.setdefault(path.relative_to(CORPORA).parts[0], []).append(path)
    return found


def run_check(paths: list[Path], seed: str, *options: str) -> bytes:
    """Return the output of `check --json` for the paths under a hash seed, one object per line."""
    result = subprocess.run(
        [sys.executable, "-P", "-m", "splitbrain", "check", "--json", *options, *map(str, paths)],
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        cwd=TOP,
        env={**os.environ, "PYTHONHASHSEED": seed},
        timeout=1200,
    )
    return result.stdout


def compare_seeds(paths: list[Path], *options: str) -> dict[str, Any]:
    """Check the paths under each seed, twice under the first, and return whether all outputs are identical."""
    first, *others = [run_check(paths, seed, *options) for seed in (SEEDS[0], *SEEDS)]
    lines = first.splitlines()
    differ = [number for other in others for number, (a, b) in enumerate(zip(lines, other.splitlines(), strict=False)) if a != b]
    complete = len(lines) == len(paths) and all(len(other.splitlines()) == len(lines) for other in others)
    digest = hashlib.sha256(first).hexdigest()[:16]
    return {
        "passed": complete and not differ,
        "files": len(paths),
        "bytes": len(first),
        "sha256": digest,
        "differ": [str(paths[n]) for n in differ[:3]],
    }


def recheck_run() -> dict[str, Any]:
    """Make a real run, and compare its results.json with a check of its folder under each seed."""
    with tempfile.TemporaryDirectory() as store:
        load = "run quorum_store --workload register --nemesis partition --time-limit 8 --seed 7 --quiet -o mode=lww -o r=1 -o w=1"
        code, _, _ = run_splitbrain(*load.split(), "--store", store)
        run = next(path for path in Path(store).iterdir() if not path.is_symlink() and (path / "results.json").is_file())
        stored = (run / "results.json").read_bytes().strip()
        same = [run_check([run], seed).strip() == stored for seed in SEEDS]
        return {"passed": all(same) and code == 1, "exit": code, "bytes": len(stored), "same": same}


def main() -> int:
    validation = Validation("determinism")
    for name, paths in find_histories().items():
        validation.run_case(name, lambda paths=paths: compare_seeds(paths))
    for model in ("read-committed", "read-atomic", "causal", "snapshot-isolation"):
        paths = [path for name, found in find_histories().items() if name.startswith(("lasse", "hengxin")) for path in found]
        validation.run_case(f"sessions, {model}", lambda paths=paths, model=model: compare_seeds(paths, "--consistency", model))
    validation.run_case("a run of our own store", recheck_run)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
