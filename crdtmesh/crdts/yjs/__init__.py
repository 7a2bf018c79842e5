"""Collaborative text and whole documents in the update format of Yjs (YATA, Nicolaescu et al., GROUP 2016).

Both types map dots to Yjs updates, so nodes can join and repair them without a Yjs library. Our own parsers validate
each update before a library sees it. Read `text` or `y_document` first.
"""
