"""The rules of the schema that Jenkins's xUnit plugin applies to test reports (junit-10.xsd), as far as ours could break them."""

import re
from xml.etree import ElementTree

TIME = re.compile(r"(([0-9]{0,3},)*[0-9]{3}|[0-9]{0,3})*(\.[0-9]*)?")
TEXT, MESSAGE = ((), (), ()), ((), ("type", "message"), ())
# element -> (children in any number and order, optional attributes, required attributes)
ELEMENTS = {
    "testsuites": (("testsuite",), ("name", "time", "tests", "failures", "errors"), ()),
    "testsuite": (
        ("testsuite", "properties", "testcase", "system-out", "system-err"),
        ("group", "time", "skipped", "timestamp", "hostname", "id", "package", "file", "log", "url"),
        ("name", "tests", "failures", "errors"),
    ),
    "testcase": (("skipped", "error", "failure", "system-out", "system-err"), ("time", "classname", "group"), ("name",)),
    "properties": (("property",), (), ()),
    "property": ((), (), ("name", "value")),
    "system-out": TEXT,
    "system-err": TEXT,
    "failure": MESSAGE,
    "error": MESSAGE,
    "skipped": MESSAGE,
}
WITH_TEXT = {"system-out", "system-err", "failure", "error", "skipped"}


def find_violations(path):
    """Return the file's violations of the schema."""
    root = ElementTree.parse(path).getroot()
    return ([] if root.tag in ("testsuites", "testsuite") else [f"begins with {root.tag}"]) + [*_iter_violations(root)]


def _iter_violations(element):
    children, optional, required = ELEMENTS[element.tag]
    yield from (f"{element.tag} has {name}" for name in {*element.keys()} - {*optional, *required})
    yield from (f"{element.tag} lacks {name}" for name in {*required} - {*element.keys()})
    if element.tag in ("testsuites", "testsuite") and not TIME.fullmatch(element.get("time", "")):
        yield f"{element.tag} took {element.get('time')!r}"
    if element.tag not in WITH_TEXT and (element.text or "").strip():
        yield f"{element.tag} has text"
    for child in element:
        yield from _iter_violations(child) if child.tag in children else [f"{element.tag} has {child.tag}"]
