"""The body of each command, one module per command. `app.py` declares their options."""
