"""The Docker cluster: containers that a run creates (`made.py`) or attaches to (`attach.py`)."""
