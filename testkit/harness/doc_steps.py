"""Extracts what a page of the manual asks its reader to do: files to save and commands to type, in order.

A code block without a language holds commands, one per line. A comment after a command gives its expected result if it begins with `VALID`,
`INVALID`, `UNKNOWN` or `exit code N`; any other command must succeed. A block with a language is a file if the line before it ends with its
name: save this as `NAME`:

Commands in inline code and in workflow files are not run, so tests/project/test_doc_commands.py demands a reason for each.
"""

import os
import re
import shlex
import socket
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).parents[2] / "docs"
BLOCK = re.compile(r"^(?:([^\n]*)\n\n)?```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
CODE = re.compile(r"^```.*?^```", re.DOTALL | re.MULTILINE)
FILE = re.compile(r"(?:[Ss]ave this as|this is) `([^`]+)`[^`]*:$")
EXPECTED = re.compile(r"(valid|invalid|unknown)\b|exit code (\d+)", re.IGNORECASE)
VERDICT_CODES = {"VALID": 0, "INVALID": 1, "UNKNOWN": 2}
PROGRAMS = "splitbrain|pytest|pip|python3?|dask|docker|docker-compose|kubectl|kind|minikube|redis-server|git|cp|sudo|systemctl|export|eval"
COMMAND = rf"(?:{PROGRAMS}|\./dev) "
COMPOSE_UP = re.compile(r"docker compose -p (\w+) -f (\S+) up ")
LOOPBACK_PORT = re.compile(r"(?<=127\.0\.0\.1:)[1-9]\d+")
EXIT_CODE_MARK = "==> exit code"


class Step(NamedTuple):
    """A file (name, text), or a command with the exit code that it must have and the verdict that it must print."""

    name: str
    text: str
    code: int = 0
    verdict: str = ""


def parse_command(line):
    """Return the step for one line of a command block."""
    command, comment = [*re.split(r"\s+# ", line.strip(), maxsplit=1), ""][:2]
    if not (expected := EXPECTED.match(comment)):
        return Step("", command, int(command.startswith("splitbrain explain")))
    if expected[2]:
        return Step("", command, int(expected[2]))
    return Step("", command, VERDICT_CODES[expected[1].upper()], expected[1].upper())


def iter_steps(page, section=""):
    """Yield the steps of a page, given by its path or relative to docs/, or only those below one of its `##` headings."""
    content = (DOCS / page).read_text()
    if section:
        content = content.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    for before, language, text in BLOCK.findall(content):
        if language and (file := FILE.search(before)):
            yield Step(file[1], text)
        elif not language:
            yield from (parse_command(line) for line in re.sub(r"\\\n\s*", "", text).splitlines() if line.strip())


def find_unrun_commands(text: str) -> list[str]:
    """Return the commands that a page has in inline code or in the `run:` lines of a workflow."""
    inline = [" ".join(code.split()) for code in re.findall(r"`([^`]+)`", BLOCK.sub(r"\1", text))]
    in_workflows = [line for _, language, body in BLOCK.findall(text) if language == "yaml" for line in re.findall(r"\brun: (.+)", body)]
    return [code for code in inline if re.match(COMMAND, code)] + in_workflows


def list_anchors(page):
    """Return the anchors of a page: those that it declares, and those that GitHub generates for its headings."""
    text = CODE.sub("", page.read_text())
    titles = re.findall(r"^#+ (.*)$", text, re.MULTILINE) + re.findall(r'<a id="(\w+)">', text)
    return {re.sub(r"[^\w\- ]", "", title.strip().lower()).replace(" ", "-") for title in titles}


def find_free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def isolate_steps(steps):
    """Give compose projects and loopback ports unused names and numbers, so that the steps cannot reach those of the developer."""
    text = "\n".join(step.text for step in steps if not step.name)
    projects = {name for name, _ in COMPOSE_UP.findall(text)}
    assert set(re.findall(r"--compose ([\w-]+)(?![\w./-])", text)) <= projects, "the page must start each project that it attaches to"
    calls = set(re.findall(r"docker[ -]compose\b(?!\.yml)(?: -p \w+ )?", text))  # docker-compose.yml is a file, not a call
    assert calls <= {f"docker compose -p {name} " for name in projects}, (
        "write `docker compose -p NAME`, with a project that the page starts"
    )
    ports = {port: find_free_port() for port in LOOPBACK_PORT.findall(text)}

    def isolate(command):
        command = re.sub(r"(docker compose -p|--compose) (\w+)(?![\w./-])", rf"\1 \g<2>docs{os.getpid()}", command)
        return LOOPBACK_PORT.sub(lambda port: ports[port[0]], command)

    return [step if step.name else step._replace(text=isolate(step.text)) for step in steps]


def build_script(wanted):
    """Return a shell script that performs the steps, and prints each command's exit code after its output."""
    lines = []
    for step in wanted:
        if step.name:
            folder = shlex.quote(str(Path(step.name).parent))
            lines.append(f"mkdir -p {folder}; cat >{shlex.quote(step.name)} <<'END OF FILE'\n{step.text}END OF FILE")
        else:
            # The shell reads the script from stdin, so a command must not. The output of a background command would mix with later ones.
            output = "1>&2" if step.text.endswith("&") else "2>&1"
            lines.append(f"echo {shlex.quote('$ ' + step.text)}; {{ {step.text}\n}} </dev/null {output}; echo '{EXIT_CODE_MARK}' $?")
    return "\n".join(lines) + "\n"


def find_failed_steps(wanted, said):
    """Return the output of the commands whose exit code or verdict is not the one that the page states."""
    parts = re.split(rf"{EXIT_CODE_MARK} (\d+)\n", said)
    commands = [step for step in wanted if not step.name]
    ended = [*zip(parts[::2], parts[1::2], strict=False)]
    found = []
    for step, (out, code) in zip(commands, ended, strict=False):
        if int(code) != step.code:
            found.append(f"{out}exit code {code}, not {step.code}")
        elif step.verdict and not re.search(rf"^{step.verdict}\b", out, re.MULTILINE):
            found.append(f"{out}no verdict {step.verdict}")
    return found + ([f"only {len(ended)} of {len(commands)} commands were run: {said[-500:]}"] if len(ended) < len(commands) else [])
