"""Accounts for acknowledged writes: which were lost, when and how, and whether that loss is accepted."""
