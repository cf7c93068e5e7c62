"""Disk faults: power loss, full, slow and failed disks, and file damage, with the rules for which files may be damaged."""
