"""The Docker cluster: containers that a run creates (`created.py`) or attaches to (`attach.py`)."""
