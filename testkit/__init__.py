"""Code that both tests/ and bench/ use; it is not part of the wheel.

checkers    history generators, brute-force oracles, and functions that compare a checker with its oracle
consensus   small replicated stores with switchable bugs, as real servers and in a simulator
harness     Docker and ssh clusters, stored runs, and the commands of documentation pages
kubernetes  a real Kubernetes with two nodes, and systems to deploy on it
nemeses     nodes to inject faults into, and tours of all faults on a cluster
simulation  a simulated cluster in virtual time, which knows what really happened
twins       a correct and a broken in-memory system for each workload
"""
