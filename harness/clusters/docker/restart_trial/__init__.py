"""Tries restarts on a disposable copy of a running project, before a run chooses any for the project itself."""
