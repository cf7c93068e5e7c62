"""Integration with a project's own test suite: the functions `splitbrain.run` and `splitbrain.check`, and the pytest plug-in."""
