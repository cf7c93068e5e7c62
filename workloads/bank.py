"""Bank: money moves between accounts, and every read of all accounts finds the same total.

Ops        transfer {"from", "to", "amount"}; read null -> {account: balance}
Values     accounts begin with 0 and may be overdrawn, so the total is 0 and nothing has to be prepared
Load       two transfers per read, over a few accounts
Final      all accounts are read on every node
Checker    bank: any total other than 0 shows read skew or a lost update
Needs      Bank; with interactive=true InteractiveTransactions
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import Bank, InteractiveTransactions, OpenTransaction
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node
from splitbrain.workloads.interactive import Steps, run_steps

MAX_AMOUNT = 5
OPS_PER_READ = 3  # one op in this many is a read


class BankWorkload(Workload):
    """Transfers between accounts whose total must stay the same."""

    name: ClassVar[str] = "bank"
    title: ClassVar[str] = "transfers between accounts: every read finds the same total; snapshot isolation"
    options: ClassVar[Mapping[str, Option]] = {
        "accounts": Option(5, "number of accounts; fewer means more contention"),
        "interactive": Option(False, "use interactive transactions: one request per read or write"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "snapshot-isolation"
    may_reconnect: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.interactive = bool(context.options.get("interactive", False))
        self.accounts = [f"{context.prefix}a{i}" for i in range(max(2, int(context.options.get("accounts", 5))))]

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Bank, or InteractiveTransactions with interactive=true."""
        return InteractiveTransactions if options.get("interactive") else Bank

    def load(self) -> Any:
        """Generate transfers and reads without end."""
        return Drawn(self.context.seed, self._sample_op)

    def _sample_op(self, dice: Dice, n: int) -> Mapping[str, Any]:
        if dice.below(OPS_PER_READ) == 0:
            return {"f": "read"}
        # A step of at least 1 keeps the destination different from the source.
        source, step = dice.below(len(self.accounts)), 1 + dice.below(len(self.accounts) - 1)
        destination = self.accounts[(source + step) % len(self.accounts)]
        return {"f": "transfer", "value": {"from": self.accounts[source], "to": destination, "amount": 1 + dice.below(MAX_AMOUNT)}}

    def final(self) -> Any:
        """Read all accounts on every node, with retries."""
        return on_every_node(self.context.nodes, self.context.concurrency, lambda node: [insist({"f": "read", "node": node})])

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if self.interactive:
            return client.transaction(lambda txn: run_steps(self._run_interactively(txn, op)), ext=op.ext)
        if op.f == "read":
            return client.balances(self.accounts, ext=op.ext)
        return client.transfer(op.value["from"], op.value["to"], op.value["amount"], ext=op.ext)

    def _run_interactively(self, txn: OpenTransaction, op: Op) -> Steps:
        balances = {}
        for account in self.accounts if op.f == "read" else (op.value["from"], op.value["to"]):
            balances[account] = (yield txn.get(account)) or 0
        if op.f == "transfer":
            yield txn.put(op.value["from"], balances[op.value["from"]] - op.value["amount"])
            yield txn.put(op.value["to"], balances[op.value["to"]] + op.value["amount"])
        return balances

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. In a read, accounts that were never used hold 0."""
        return Completion(value={**dict.fromkeys(self.accounts, 0), **answer} if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check the total of each read."""
        return [CheckerSpec("bank", {"total": 0, "accounts": self.accounts, "negative": True})]

    def requires(self) -> list[Require]:
        """Require transfers and reads under load, and a final read on every node."""
        return [Require("transfer"), Require("read"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect transfers to compete for an account, and reads to overlap them."""
        return [Overlap(["transfer"], keys=["from", "to"], essential=True), Overlap(["read"], ["transfer"], keys=[])]
