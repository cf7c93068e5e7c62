"""Withdraws or qualifies a verdict that may rest on the harness, the cluster or an assumption instead of the system."""
