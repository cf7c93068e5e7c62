"""The events of a run as typed records: each kind is declared once, in the module of its family."""
