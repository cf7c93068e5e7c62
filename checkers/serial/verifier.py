"""The serial checker's witnesses are those of the complete search, which has their verifier."""

from splitbrain.checkers.polygraph.verifier import verify_witness as verify_witness
