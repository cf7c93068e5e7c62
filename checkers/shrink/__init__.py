"""What may be dropped from a history so that the rest is still a history that could have been recorded.

Nobody can check a thousand operations by hand, but four are easy. A write can be dropped only together with the operations that read it, so
each family of histories defines here which operations belong together. The harness then drops as much as it can, and at each step the
checker itself decides whether the rest still shows the anomaly.

Every family must guarantee that if the whole history is valid, so is the rest. Each module's docstring says why. A checker's family is
found in the entry points `splitbrain.parts`, under its name or the name in its `shrinks_like`.
"""
