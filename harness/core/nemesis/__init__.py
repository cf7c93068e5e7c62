"""What a fault and a schedule must define, and the gate that decides which faults may be injected."""
