"""The JSON document CRDT, after DSON (Rinberg et al., VLDB 2022). Read `json_document` first, then `json_tree`."""
