"""One log of a whole run, in the run's own seconds: merged.log, and the section "Log" of report.html.

entries.py     a line of the log, and its format
node_lines.py  what the nodes wrote
run_lines.py   what the run did and saw: faults, episodes, restarts, exits and changes of primary
findings.py    the findings and their operations
merging.py     merges these, and writes the file
"""
