"""What a checker is, and how a history is made to fit the operations that it declares. Start with `protocol.py`."""
