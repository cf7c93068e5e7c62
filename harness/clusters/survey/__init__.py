"""Tells from facts about containers or pods what runs in them, how it is connected, and whether a run may write to it."""
