"""The wire formats that nodes and SDKs share: generated protobuf classes (`gen`), and conversions to plain values.

`edge` and `sdk` use the generated classes through this package, and the inner layers see only plain dataclasses. The
conversions for the runtime's own types are in `edge.adapters`. Start with `payloads` for the arguments of calls,
`values` for replicated state, and `columns` for the batches on streams.
"""
