"""Creates a mutant of a target, with one line of its node code changed, to test that the matrix detects a broken pattern.

A matrix row that stays valid with a broken pattern shows nothing. The target must ship its node's files in its recipe. The mutant is an
ordinary target file that can be read, compared with the original, and run by its path.
"""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options

TARGET_TEMPLATE = '''"""{target} with one line of {file} changed, written by `splitbrain matrix`: its anomaly must come back."""

from pathlib import Path

from splitbrain.harness.core.decisions.target_loading import load_target_class

NODE = Path(__file__).parent / "node"


class Broken(load_target_class({target!r})):
    """The target, with the node's files that lie here."""

    def recipe(self):
        recipe = super().recipe()
        return recipe._replace(files={{name: NODE / name for name in recipe.files}})
'''


def replace_line(text: str, line: str, replacement: str, file_name: str) -> str:
    """Return the text with one line replaced, keeping its indentation. Raise UsageError unless the line occurs exactly once."""
    lines = text.split("\n")
    matches = [number for number, text_line in enumerate(lines) if text_line.strip() == line]
    if line == replacement:
        raise UsageError(f"{file_name}: {line!r} is replaced by itself, which breaks nothing", way_out="give [broken] another `into`")
    if len(matches) != 1:
        message = f"{file_name} has the line {line!r} {len(matches)} times, not once"
        raise UsageError(message, way_out="give [broken] a line that occurs there once, without its indentation")
    old = lines[matches[0]]
    lines[matches[0]] = old[: len(old) - len(old.lstrip())] + replacement
    return "\n".join(lines)


def write_broken_target(target: str, file: str, line: str, replacement: str, folder: Path) -> str:
    """Write the mutated target into `folder` and return its name for use in a plan."""
    cls = load_target_class(target)
    recipe = cls(read_options(get_declared_options(cls), {}, f"target {target}")).recipe()
    files = {} if recipe is None else recipe.files
    if file not in files:
        raise UsageError(f"{target} ships no file {file!r}", way_out=f"its files: {', '.join(sorted(files)) or 'none'}")
    (folder / "node").mkdir(parents=True, exist_ok=True)
    for name, path in files.items():
        text = path.read_text()
        _write_if_changed(folder / "node" / name, replace_line(text, line, replacement, name) if name == file else text)
    path = folder / f"{target}.py"
    _write_if_changed(path, TARGET_TEMPLATE.format(target=target, file=file))
    return f"{path.resolve()}:Broken"


def _write_if_changed(path: Path, text: str) -> None:
    """Write the file only if its content differs: the nodes of another seed's run may be reading it."""
    if not path.is_file() or path.read_text() != text:
        path.write_text(text)
