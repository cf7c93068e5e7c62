"""The records that events, plans and results carry, on which a run and its check must agree."""
