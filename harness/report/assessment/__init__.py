"""The report of an assessment, which begins with a table of what each ordinary failure cost.

rows.py      the table, and the line that is printed when a row is known
headline.py  the verdict in one sentence
remarks.py   what follows the table: findings, gaps, alerts and advice
report.py    the `RunReport` that lays these out; page/assessment.py renders its page
folder.py    completes the run's folder
"""
