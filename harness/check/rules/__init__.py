"""The rules for one run or history. `catalog.py` lists them, and `core/rulings.py` turns what they return into the verdict."""
