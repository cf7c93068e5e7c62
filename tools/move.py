"""Moves modules and renames module-level names, and updates every reference.

    ./dev move OLD NEW [OLD NEW ...]
    ./dev move FILE                     one pair on each line

    ./dev move harness.run.step_runner harness.run.directed     a module, or a package with all that is in it
    ./dev move harness.run.step_runner:StepRunner DirectedRun   a function, class or constant

Names are written as they are before the change. Imports, references, entry points, and dotted names and file paths in any text file are
updated. Names built at run time, quoted annotations and `X = X` in a class body are not, and comments inside a rewritten import are lost:
run `./dev lint`, `./dev types` and the tests afterwards.
"""

from __future__ import annotations

import keyword
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tools.references import Renamer, Source

SHIPPED = ("harness", "checkers", "nemeses", "workloads", "targets")
KEEP_OLD_NAMES = (Path("tests/tools/test_move.py"), Path("tools/move.py"))
DOTTED_NAME = re.compile(r"(?<![\w./])(?:splitbrain|tests|testkit)(?:\.\w+)+(?::\w+)?")
FILE_PATH = re.compile(rf"(?<![\w.-])(?:{'|'.join(SHIPPED)}|tests|testkit)(?:/\w+)+(?:\.py(?:::\w+)?)?")


def qualify(name: str) -> str:
    """Return the importable form of a name: shipped packages are below `splitbrain`."""
    return f"splitbrain.{name}" if re.split("[.:]", name)[0] in SHIPPED else name


def get_path(module: str) -> str:
    """Return a module's path in the repository, without `.py`."""
    short = module.removeprefix("splitbrain.")
    return (short if qualify(short) == module else module).replace(".", "/")


def get_module(path: Path) -> str:
    """Return the name by which a file is imported. The scripts in bench/ import each other without a package."""
    return qualify(".".join(path.with_suffix("").parts).removesuffix(".__init__").removeprefix("bench."))


def is_valid_name(name: str) -> bool:
    """Return whether a module, function or constant may have this name."""
    return name.isidentifier() and not keyword.iskeyword(name)


def plan_renames(sources: Mapping[str, Source], pairs: Sequence[tuple[str, str]]) -> Renamer:
    """Return the renamer for these pairs. Exit with an error if one cannot be applied."""
    names = {qualify(old): new for old, new in pairs if ":" in old}
    requested = {qualify(old): qualify(new) for old, new in pairs if ":" not in old}
    errors = [f"there is no module {old}" for old in requested if old not in sources]
    errors += [f"{new} is not a valid name" for old, new in pairs if not all(map(is_valid_name, [new] if ":" in old else new.split(".")))]
    modules: dict[str, str] = {}
    for module in sorted(sources):  # packages come before their contents, which follow them unless they are named themselves
        parent, _, base = module.rpartition(".")
        if new := requested.get(module) or (parent in modules and f"{modules[parent]}.{base}"):
            modules[module] = new
    taken = set(sources)
    for new in modules.values():
        errors += [f"{new} is the name of another module"] if new in taken else []
        taken.add(new)
    for package in {new.rpartition(".")[0] for new in modules.values()} - {"", *sources, *modules.values()}:
        errors.append(f"there is no package {package}; create its __init__.py first")
    for symbol in names:
        module, _, name = symbol.partition(":")
        if module not in sources or name not in sources[module].root.bound or (sources[module].root, name) in sources[module].imports:
            errors.append(f"{module} does not define {name}")
        elif names[symbol] in sources[module].root.bound:
            errors.append(f"{symbol}: {names[symbol]} is the name of something else in that module")
    renamer = Renamer(sources, modules, names)
    for source in sources.values():
        for old, new in sorted(set(renamer.find_conflicts(source))):
            if any(name == old for _, name in source.imports):
                renamer.aliased.append(f"{source.module}:{old}")
            else:
                errors.append(f"{source.module}:{old}: {new} is already used in that module")
    if errors:
        raise SystemExit("".join(f"error: {error}\n" for error in errors) + "hint: correct these names; nothing was changed")
    return renamer


def update_text(text: str, renamer: Renamer) -> str:
    """Return a text with the new dotted names (`a.b`, `a.b:name`, `a.b.name`) and file paths (`a/b.py`, `a/b.py::test`)."""

    def update_dotted(match: re.Match[str]) -> str:
        parts = re.split("([.:])", match[0])
        end = max((end for end in range(1, len(parts) + 1, 2) if "".join(parts[:end]) in renamer.sources), default=0)
        module, rest = "".join(parts[:end]), parts[end:]
        if module and rest:
            rest[1] = renamer.get_new_name(f"{module}:{rest[1]}")
        return renamer.modules.get(module, module) + "".join(rest)

    def update_path(match: re.Match[str]) -> str:
        path, separator, name = match[0].partition("::")
        parts, suffix = path.removesuffix(".py").split("/"), ".py" if path.endswith(".py") else ""
        for end in range(len(parts), 1, -1):
            source = renamer.sources.get(module := qualify(".".join(parts[:end])))
            if source and (source.module == source.package or (suffix and end == len(parts))):
                name = name and renamer.get_new_name(f"{module}:{name}")
                return "/".join([get_path(renamer.modules.get(module, module)), *parts[end:]]) + suffix + separator + name
        return match[0]

    return FILE_PATH.sub(update_path, DOTTED_NAME.sub(update_dotted, text))


def find_destination(path: Path, renamer: Renamer) -> Path:
    """Return a file's new path. Data files follow the package that they are in."""
    if path.suffix == ".py" and (new := renamer.modules.get(get_module(path))):
        if path.parts[0] == "bench":
            return path.with_stem(new)
        return Path(get_path(new) + ("/__init__.py" if path.name == "__init__.py" else ".py"))
    for folder in path.parents[:-1]:
        if new := renamer.modules.get(get_module(folder)):
            return get_path(new) / path.relative_to(folder)
    return path


def main(arguments: Sequence[str]) -> None:
    """Apply the renames to the repository in the current directory."""
    words = Path(arguments[0]).read_text().split() if len(arguments) == 1 and Path(arguments[0]).is_file() else arguments
    if not words or len(words) % 2:
        raise SystemExit(__doc__)
    listed = subprocess.check_output(["git", "ls-files", "-z", "-co", "--exclude-standard"], text=True).split("\0")
    paths = [path for path in map(Path, listed) if path.is_file() and not path.is_symlink()]
    sources = {get_module(path): Source(path, get_module(path)) for path in paths if path.suffix == ".py"}
    renamer = plan_renames(sources, list(zip(words[::2], words[1::2])))
    # Compute everything before writing anything, so that an error leaves the tree as it was.
    contents = {}
    for path in paths:
        content = path.read_bytes()
        if path not in KEEP_OLD_NAMES and b"\0" not in content:
            content = renamer.rewrite(sources[get_module(path)]) if path.suffix == ".py" else content
            content = update_text(content.decode(errors="surrogateescape"), renamer).encode(errors="surrogateescape")
        contents[path] = content
    for path, content in contents.items():
        if content != path.read_bytes():
            path.write_bytes(content)
        if (destination := find_destination(path, renamer)) != path:
            destination.parent.mkdir(parents=True, exist_ok=True)
            path.rename(destination)
    for symbol in renamer.aliased:
        print(f"note: {symbol} is imported under its old name, because the new one is taken in that file")


if __name__ == "__main__":
    main(sys.argv[1:])
