"""Saves and restores the data of a running application. `project.ProjectState` is the entry point."""
