"""Presents a verdict as text, Markdown, HTML and JUnit XML. This package decides nothing, and never changes a verdict.

Start with `summary.py` for the first lines of a verdict, `text.py` for the details and report.md, and `page/` for report.html.
"""
