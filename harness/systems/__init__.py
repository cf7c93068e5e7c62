"""Systems that are already running: what can be observed about their containers, and a target drafted from that."""
