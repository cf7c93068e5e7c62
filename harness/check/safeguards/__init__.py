"""Tests whether a verdict rests on something other than the system: an assumption, the order of lines, or a doubtful answer."""
