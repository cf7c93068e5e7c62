"""Reports on runs of application scenarios: the verdict, sequence diagrams of trials, report.md and report.html."""
