"""Match each built-in checker's witnesses with their verifier, and with the part of the history that they concern."""
