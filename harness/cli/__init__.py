"""The command line: turns arguments into a `Plan` to run or a `Question` to check, and results into text and an exit code."""
