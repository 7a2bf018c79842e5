"""Each feature at a usual size and at ten times that: `python -m benchmarks.tenfold [PATTERN ...]`. Linux only.

A row has the CPU time of one operation at both sizes, summed over the node, its host and the client. Its factor is what
ten times the job costs: 10 is linear, and 100 means that each operation visits all the data. Every result is checked.

`meter` measures, and `features` lists what is measured, through the `python` SDK, the `other_sdks`, `http` and the
`commands`.
"""
