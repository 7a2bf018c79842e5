"""What every data type is built from: dots, causal contexts, dot stores, the clock, values and the codec."""
