"""Verdicts, the rulings that decide them, and the records that they carry: costs, doubts and fixes."""
