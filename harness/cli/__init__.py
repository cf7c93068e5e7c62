"""The command line: turns arguments into a `Plan` to run or a `CheckRequest` to check, and results into text and an exit code.

`app.py` declares the commands, and `commands/` has their bodies. `web/` is for `serve`, and `diagnostics/` for `look`, `fault` and
`doctor`.
"""
