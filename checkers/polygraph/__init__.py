"""The complete search for a serializable or snapshot-isolated order of register transactions, for the checkers serial and rw-register.

Idea: some edges between transactions are certain, and the others depend on choices, such as which of two writes came first. The history is
valid if and only if some set of choices leaves the graph acyclic. decide.py describes the steps of the search.

Invariant: a valid verdict comes with an order that certificate.py has executed. An invalid one comes with a cycle for every combination of
choices, which verifier.py can verify.

Example: A writes x = 1 and y = 1, B writes x = 2 and y = 2, and R reads x = 1 and y = 2. If A precedes B, then B overwrote the x that R
read, so R -rw-> B -wr-> R. If B precedes A, the same happens with y and A. Both choices close a cycle, so there is no order.

Sources: Papadimitriou 1979 (polygraphs); Tan et al., Cobra, OSDI 2020; Huang et al., PolySI, PVLDB 2023; Zhang et al., Viper, EuroSys 2023
(start and commit as two nodes); Eén & Sörensson 2003 (clause learning); Pearce & Kelly 2006 (incremental topological order).
"""
