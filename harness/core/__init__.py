"""What all other packages build on: operations, verdicts, errors, generators, the registry, and the protocols for extensions."""
