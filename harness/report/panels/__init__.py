"""The built-in report panels, one per file. Like those of other packages, they are registered in the group `splitbrain.panels`."""
