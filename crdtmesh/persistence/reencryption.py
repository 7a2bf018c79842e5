"""Re-encryption: brings all rows of a running store under the current key.

Checkpoints never rewrite an unchanged row, so encrypting an existing store or rotating its key takes a pass of its own:

1. The new key is put first in the store's key list, before any row uses it.
2. Rows of other keys and plain rows are rewritten in slices, between the commits of the writer thread.
3. The backend erases its free space, which may hold the old rows.
4. The other keys are removed from the list.

The pass stores no position. After a crash the list still has several entries, and the pass starts again with the rows
that are left.
"""

import time
from typing import Any, Final

from crdtmesh.persistence.backend import TABLES, Backend, Transaction, before_first
from crdtmesh.persistence.row_codec import RowCodec

ERASE_RETRY_S: Final = 10.0
"""Pause between attempts to erase the free space. It is long, because each attempt blocks writes.

Erasing fails while a backup reads the store, or if the disk is too full.
"""


class Reencryption:
    """One re-encryption of all rows, driven by the store's writer thread. Other threads may read the attributes.

    Attributes:
        rows_total: rows that had to be rewritten when the pass began; 0 until they are counted.
        rows_done: rows rewritten so far. Checkpoints replace others meanwhile.
        problem: why the free space could not be erased; empty if there is no problem.
        due_s: monotonic time of the next step.
    """

    def __init__(self, backend: Backend, codec: RowCodec) -> None:
        self._backend = backend
        self._codec = codec
        self._tables = list(TABLES)
        self._after: Any = before_first(TABLES[0])
        self._is_counted = False
        self.rows_total = 0
        self.rows_done = 0
        self.problem = ""
        self.due_s = 0.0

    def next_transaction(self) -> Transaction | None:
        """Returns a transaction with the next re-encrypted rows.

        If no rows are left, it erases the free space, and returns a transaction that removes the old keys from the key
        list. Returns None if erasing fails.

        Raises:
            StoreUnreachable: the call may be repeated.
            CorruptRecord: a row does not decrypt.
        """
        backend, codec = self._backend, self._codec
        if not self._is_counted:
            self.rows_total, self._is_counted = backend.count_outside(codec.checksums), True
        while self._tables:
            table = self._tables[0]
            if rows := backend.rows_outside(table, codec.checksums, self._after):
                self._after = rows[-1][0]
                self.rows_done += len(rows)
                return Transaction(replaced={table: codec.encode(table, *codec.decode(table, rows))})
            del self._tables[0]
            self._after = before_first(self._tables[0]) if self._tables else None
        self.problem = backend.erase_free_space()
        if self.problem:
            self.due_s = time.monotonic() + ERASE_RETRY_S
            return None
        return Transaction(encryption=codec.encryption())
