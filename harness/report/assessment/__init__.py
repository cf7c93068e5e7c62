"""The report of an assessment: a table of what each ordinary failure cost, and the findings.

rows.py      the table's cells, and the line that is printed when a row is known
figures.py   what those cells leave out
table.py     lays them out for a terminal, with the widths from columns.py
losses.py    a row's loss, with its total and its span
headline.py  the verdict in one sentence
symptoms.py  what happened in one row, and which fixes are about it
findings.py  the symptoms of all rows by their cause, each with its fix and cost
remarks.py   what follows the findings: gaps, alerts and commands
rehearsal.py  whether each fix has worked when it was tried
screen.py    what the terminal shows of all that; brief_findings.py shortens a finding, and fitting.py keeps the bound
report.py    the `RunReport` that lays these out; page/assessment.py renders its page
folder.py    completes the run's folder
"""
