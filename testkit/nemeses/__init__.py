"""Nodes to inject faults into, and tours of all faults on a cluster."""
