"""Building blocks of all data types: dots, causal contexts, dot stores, the clock, values and the codec.

A dot identifies one mutation and is never reused. A store holds the live dots, and its causal context holds all dots
that were seen, so a dot that is only in the context was removed (Almeida, Shoker, Baquero 2018). Read `base` first,
then `dots`, `context` and `stores`.
"""
