"""Disposable copies of Compose projects. `lifecycle.py` has the steps in order; a run attaches to a copy as to any other project."""
