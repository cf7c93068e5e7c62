"""The undo record: what an agent has changed, kept so that another process can undo it if the agent dies.

Every change is recorded before it is made, in one of two places:
- The ledger (`ledger.py`) holds changes that belong to one run alone, such as its nft tables. The agent's watchdog (`watchdog.py`) keeps a
  copy, and `changes.py` maps each kind of change to its undo function.
- Claims (`claims.py`) cover values that several harnesses may change at once, such as a CPU quota. They are stored in a file that all
  agents share (`shared_record.py`), and `kinds.py` defines how each kind of value is read and written.
"""
