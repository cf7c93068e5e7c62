"""The rules for one run or history. `catalog.py` lists them, and `core/verdicts/rulings.py` turns what they return into the verdict."""
