"""The command line: turns arguments into a `Plan` to run or a `CheckRequest` to check, and results into text and an exit code."""
