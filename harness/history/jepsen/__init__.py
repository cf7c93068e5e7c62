"""Reads and writes the formats of Jepsen and Maelstrom: EDN, Fressian and their stored runs."""
