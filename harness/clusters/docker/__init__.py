"""The Docker cluster: containers that a run creates (`nodes/created.py`) or attaches to (`attached/`)."""
