"""What a project has that a run or an assessment has not tested. The docstring is part of the JSON Schema of results.json."""

from __future__ import annotations

GAPS_EVENT = "gaps"  # {"services": [UntestedService]}
