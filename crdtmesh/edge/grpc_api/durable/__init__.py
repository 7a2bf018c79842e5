"""The methods with which operators list, pause and drop durable work.

They check a request, and pass it to `runtime.durable`.
"""
