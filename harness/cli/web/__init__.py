"""The web interface of `splitbrain serve`: lists stored runs, compares two of them, and shows a run in progress."""
