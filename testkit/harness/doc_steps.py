"""Extracts what a page of the manual asks its reader to do: files to save and commands to type, in order.

A code block without a language holds commands; `# INVALID` after one is its expected verdict. A block with a language is a file if the line
before it ends with its name: save this as `NAME`:
"""

import re
import shlex
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).parents[2] / "docs"
BLOCK = re.compile(r"(?:([^\n]*)\n\n)?^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
FILE = re.compile(r"(?:[Ss]ave this as|this is) `([^`]+)`[^`]*:$")
EXIT_CODE_MARK = "==> exit code"


class Step(NamedTuple):
    """A file (name, text), or a command with the exit code that it must have."""

    name: str
    text: str
    code: int = 0


def iter_steps(page):
    """Yield the steps of a page."""
    for before, language, text in BLOCK.findall((DOCS / page).read_text()):
        if language and (file := FILE.search(before)):
            yield Step(file[1], text)
        elif not language:
            for line in text.splitlines():
                command, _, remark = line.partition("  #")
                yield Step("", command.strip(), int(remark.strip().startswith("INVALID") or command.startswith("splitbrain explain")))


def build_script(wanted):
    """Return a shell script that performs the steps, and prints each command's exit code after its output."""
    lines = []
    for step in wanted:
        if step.name:
            folder = shlex.quote(str(Path(step.name).parent))
            lines.append(f"mkdir -p {folder}; cat >{shlex.quote(step.name)} <<'END OF FILE'\n{step.text}END OF FILE")
        else:
            lines.append(f"echo {shlex.quote('$ ' + step.text)}; {step.text} 2>&1; echo '{EXIT_CODE_MARK}' $?")
    return "\n".join(lines) + "\n"


def find_failed_steps(wanted, said):
    """Return the output of the commands whose exit code is not the one that the page promises."""
    parts = re.split(rf"^{EXIT_CODE_MARK} (\d+)\n", said, flags=re.MULTILINE)
    commands = [step for step in wanted if not step.name]
    ended = [*zip(parts[::2], parts[1::2], strict=False)]
    found = [
        f"{out}exit code {code}, not {step.code}" for step, (out, code) in zip(commands, ended, strict=False) if int(code) != step.code
    ]
    return found + ([f"only {len(ended)} of {len(commands)} commands were run: {said[-500:]}"] if len(ended) < len(commands) else [])
