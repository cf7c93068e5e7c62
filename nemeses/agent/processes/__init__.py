"""Finding a node's processes, pausing them, and the per-process values that several harnesses may claim."""
