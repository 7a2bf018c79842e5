"""`make figures`: measures the published benchmarks, and writes them into `docs/measurements.md` and the README.

`plan` lists what is run, `results` stores the raw results, and `pages` renders them.
"""
