"""Measures how much the time of a check depends on the shape of the file: its syntax, values, fields and compression.

    ./dev bench shapes [WORD ..] [--rounds N] [--cpu] [--source FOLDER]

A WORD is a kind (cas-register, list-append), a size (100000, 1000000), valid or invalid, or a shape; words of one sort are alternatives.
By default everything is measured, which takes over an hour, most of it to write the files. They are kept in $HISTORIES if that is set.

Each shape is checked in turn with the plain JSON lines of the same history, and the medians are compared. A row of the table has the ratio
of the times, and of the times per uncompressed byte. `--cpu` compares CPU time instead of wall time, for a machine that is not idle.
`--source` measures another checkout. The exit code is 0 if all verdicts are right and no ratio per byte is over 2.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import statistics
import sys
import tempfile
from pathlib import Path
from typing import Any

from process_usage import run_measured
from realistic_histories import AppendLists, CasRegisters, write_run
from validation import FIGURES, TOP, describe_commit

sys.path.insert(0, str(TOP))

from testkit.checkers.file_shapes import COMPRESSIONS, FIELDS, SYNTAXES, VALUES, write_shape

KINDS = {"cas-register": lambda: CasRegisters(False), "list-append": AppendLists}
SIZES, VERDICTS = ("100000", "1000000"), ("valid", "invalid")
SHAPES = [*list(SYNTAXES)[1:], *VALUES, *FIELDS, *COMPRESSIONS, "documents, Jepsen's EDN", "Jepsen's EDN, gzip"]
MAX_RATIO = 2.0


def ensure_shape(plain: Path, shape: str) -> tuple[Path, int]:
    """Write a history in a shape unless it is there. Return the file and its uncompressed size."""
    path, names = plain.with_name(f"{plain.name}, {shape}"), shape.split(", ")
    size_file = path.with_name(f"{path.name}.size")
    if not size_file.exists():
        with plain.open() as lines:
            data = write_shape(map(json.loads, lines), *names)
        path.write_bytes(COMPRESSIONS[names[-1]](data) if names[-1] in COMPRESSIONS else data)
        size_file.write_text(str(len(data)))
    return path, int(size_file.read_text())


def measure_shape(plain: Path, shape: str, exit_code: int, options: argparse.Namespace) -> dict[str, Any]:
    """Return the figures of one shape. The first round is not counted."""
    path, size = ensure_shape(plain, shape)
    command = ["env", *([f"PYTHONPATH={options.source}"] if options.source else []), sys.executable, "-P", "-m", "splitbrain", "check"]
    first = run_measured([*command, "--details", str(path)])
    rounds = [[run_measured([*command, str(file)]) for file in (plain, path)] for _ in range(options.rounds)]
    plain_s, shape_s = (statistics.median(each.cpu_s if options.cpu else each.wall_s for each in runs) for runs in zip(*rounds))
    return {
        "mb": round(size / 1e6),
        "plain_s": round(plain_s, 2),
        "s": round(shape_s, 2),
        "ratio": round(shape_s / plain_s, 2),
        "per_byte": round(shape_s / size / (plain_s / plain.stat().st_size), 2),
        "path": next((path for path in ("partly fast", "fast", "general") if f"note: {path} path" in first.output), ""),
        "is_right": all(each.exit_code == exit_code for runs in rounds for each in runs),
    }


def main() -> int:
    """Print the table, and store its rows in bench/figures/shapes.jsonl."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("words", nargs="*", metavar="WORD", help="a kind, a size, valid or invalid, or a shape")
    parser.add_argument("--rounds", type=int, default=3, help="how often each file is checked")
    parser.add_argument("--cpu", action="store_true", help="compare CPU time instead of wall time")
    parser.add_argument("--source", help="measure the checkout in this folder, and store nothing")
    options = parser.parse_args()
    sorts = (list(KINDS), SIZES, VERDICTS, SHAPES)
    if unknown := set(options.words).difference(*sorts):
        parser.error(f"there is no row {min(unknown)!r}; there are: {'; '.join(itertools.chain(*sorts))}")
    failed, commit = False, describe_commit()
    print("| history | shape | MB | plain | this shape | ratio | per byte | path |\n" + "|---" * 8 + "|")
    with tempfile.TemporaryDirectory() as scratch:
        for kind, size, verdict, shape in itertools.product(*([word for word in sort if word in options.words] or sort for sort in sorts)):
            plain = Path(os.environ.get("HISTORIES", scratch)) / f"{kind} {size}, {verdict}"
            if not plain.exists():
                write_run(plain.with_name("unfinished"), KINDS[kind](), int(size), stale=verdict == "invalid")
                plain.with_name("unfinished").rename(plain)
            row = measure_shape(plain, shape, VERDICTS.index(verdict), options)
            cells = [plain.name, shape, row["mb"], f"{row['plain_s']} s", f"{row['s']} s", row["ratio"], row["per_byte"], row["path"]]
            print(f"| {' | '.join(map(str, cells))} |{'' if row['is_right'] else ' WRONG VERDICT'}", flush=True)
            failed |= not row["is_right"] or row["per_byte"] > MAX_RATIO
            if not options.source:
                with (FIGURES / "shapes.jsonl").open("a") as file:
                    clock = "CPU" if options.cpu else "wall"
                    file.write(json.dumps({"commit": commit, "case": f"{plain.name}, {shape}", "clock": clock, **row}) + "\n")
            for written in Path(scratch).glob(f"{plain.name}, *"):  # together they would take 50 GB
                written.unlink()
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
