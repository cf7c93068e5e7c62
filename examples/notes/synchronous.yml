# Without this, the database itself would lose writes in a failover.
bootstrap:
  dcs:
    synchronous_mode: true
    synchronous_mode_strict: true
