"""Generates the page on the fields of results.json from its JSON Schema, whose descriptions are the records' docstrings."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from splitbrain.harness.store.results import format_schema
from tools.reference_markdown import format_docstring, read_introduction

RECORD_REFERENCE = re.compile(r"#/\$defs/(\w+)")


def _format_field(name: str, schema: object) -> str:
    """Return a field's name, as a link if it holds records."""
    record = RECORD_REFERENCE.search(json.dumps(schema))
    return f"[`{name}`](#{record[1].lower()})" if record else f"`{name}`"


def format_result_fields() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield "# Fields of results.json"
    yield "Each run stores its verdict as one `Results` record. [The schema](../results.schema.json) has the types."
    yield read_introduction("result-fields.md")
    for name, record in json.loads(format_schema())["$defs"].items():
        fields = [_format_field(field, schema) for field, schema in record["properties"].items()]
        yield f"## {name}"
        yield format_docstring(record.get("description"))
        yield f"All fields: {', '.join(fields)}."
