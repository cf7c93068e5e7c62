"""The generated reference is current and complete, and its Markdown shows texts as they are."""

import re

import markdown
import pytest
import typer

import splitbrain
from splitbrain.harness.cli import help_page
from splitbrain.harness.cli.app import app
from splitbrain.harness.core.failures import FAILURES
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.registry import find, list_registered
from tools import reference
from tools.reference_markdown import escape, format_docstring, format_table

INTRODUCTORY_HEADINGS = {"Schedules", "Faults by cluster", "How faults work", "How histories are judged"}


def list_headings(page):
    return set(re.findall(r"^## (.+)$", reference.format_page(page), re.MULTILINE)) - {"Shared options"}


def read_sections(page):
    parts = re.split(r"^###? (.+)$", reference.format_page(page), flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def find_line(text, start):
    """Return the table row or list item that begins with a pattern, or ""."""
    found = re.search(rf"^[|-] (`|<code>){start}.*", text, re.MULTILINE)
    return found[0] if found else ""


def is_described(line, description):
    cell = format_table(["a"], [[escape(description)]]).splitlines()[-1][2:-2]
    return cell in line or escape(description) in line


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("page", reference.PAGES)
def test_committed_page_is_current(page):
    assert (reference.FOLDER / page).read_text() == reference.format_page(page), f"stale; run {reference.COMMAND}"


def test_every_declared_failure_is_described_with_its_limits():
    page, sections = reference.format_page("failures.md"), read_sections("failures.md")
    for failure in FAILURES:
        assert re.search(rf"(?m)^\| \[?`{failure.name}`", page), failure.name
        assert not failure.manual.limits or failure.manual.limits.split()[-1] in sections[failure.name], failure.name


@pytest.mark.parametrize("kind", ["checkers", "faults", "targets", "workloads"])
def test_every_registered_name_has_a_section(kind):
    assert list_headings(f"{kind}.md") - INTRODUCTORY_HEADINGS == set(list_registered(kind))


def test_every_exported_name_has_a_section():
    assert list_headings("python-api.md") == set(splitbrain.__all__)


@pytest.mark.costly
def test_every_public_member_is_listed_and_no_internal_one():
    sections = read_sections("python-api.md")
    for name, export in splitbrain._EXPORTS.items():
        assert [member for member in export.members.split() if not re.search(rf"\b{member}\b", sections[name])] == [], name
        for member in export.internal.split():
            assert not re.search(rf"\b{member}[=(:`*]|^{member}  ", sections[name], re.MULTILINE), (name, member)


@pytest.mark.parametrize("kind", ["checkers", "faults", "targets", "workloads"])
def test_every_option_has_its_description_choices_and_default(kind):
    sections = read_sections(f"{kind}.md")
    for owner in list_registered(kind):
        cls = find(kind, owner)
        for name, option in (get_declared_options(cls) if kind == "targets" else getattr(cls, "options", {})).items():
            start, default = rf"{name}[=`]", option.format_default()
            line = find_line(sections[owner], start)
            if not line:
                named = re.search(rf"^\[Shared\].*`{name}(?:=(.*?))?`( \(no default\))?", sections[owner], re.MULTILINE)
                assert named, (owner, name)
                line = find_line(sections["Shared options"], start)
                assert all(str(choice) in line for choice in option.choices if choice), (owner, name)
                if named[1] or named[2]:
                    assert (named[1] or "") == default and is_described(line, option.doc), (owner, name)
                    continue
            assert is_described(line, option.doc), (owner, name)
            assert all(str(choice) in line for choice in option.choices if choice), (owner, name)
            assert "|" in default or (f"`{name}={default}`" if default else f"`{name}`") in line, (owner, name)


@pytest.mark.costly
def test_every_command_and_option_is_listed():
    commands = typer.main.get_command(app).commands
    assert list_headings("commands.md") == set(commands)
    sections = read_sections("commands.md")
    subcommands = {f"{name} {sub}": each for name, group in commands.items() for sub, each in getattr(group, "commands", {}).items()}
    for path, command in (commands | subcommands).items():
        same = re.search(r"The same as \[`(.+?)`", sections[path])
        section = sections[same[1] if same else path]
        for option in (parameter for parameter in command.params if parameter.param_type_name == "option"):
            longest = max(option.opts, key=len)
            start = rf"(-[\w-]+, )*{longest}[ ,`]"
            line = find_line(section, start)
            if not line:
                assert re.search(rf"^\[Shared\].*`{longest}`", section, re.MULTILINE), (path, longest)
                line = find_line(sections["Shared options"], start)
            assert all(name in line for name in option.opts), (path, longest)
            assert is_described(line, help_page._describe_parameter(option)), (path, longest)


def test_special_characters_stay_text():
    table = format_table(["a"], [[escape("<node> *x* [a](b) a|b `int | None` `<y>`")]])
    cell = "<td>&lt;node&gt; *x* [a](b) a&#124;b <code>int &#124; None</code> <code>&lt;y&gt;</code></td>"
    assert cell in markdown.markdown(table, extensions=["tables"])


def test_docstring_layouts():
    docstring = "Two\nlines.\n\nUndone by  heal,\n           or exit\nProof      a probe\n\nFor example:\n    x = 1"
    expected = "Two lines.\n\n- **Undone by**: heal, or exit\n- **Proof**: a probe\n\n```text\nFor example:\n    x = 1\n```"
    assert format_docstring(docstring) == expected
