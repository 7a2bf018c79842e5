"""Encryption at rest, on each of the three stores."""

import pytest

from crdtmesh.persistence import reencryption, row_codec
from crdtmesh.persistence.base import FORMAT_WRITTEN, LogRecord, StateRecord
from crdtmesh.persistence.errors import CorruptRecord, StoreFailed, StoreKeyMissing
from crdtmesh.persistence.row_codec import checksum_of
from tests.stores.stand import NEW_KEY, OLD_KEY, wait_until

TEXT = b"card-4111-1111-1111-1111"
ROWS = [StateRecord(b"e%05d" % number, TEXT * (1 + number % 9)) for number in range(2_500)]
LOG = [LogRecord(TEXT), LogRecord(TEXT * 6_000)]


def test_existing_store_is_encrypted_while_it_is_written_and_keeps_no_old_bytes(stand):
    stand.filled(*ROWS, *LOG, StateRecord(b"deleted", TEXT * 2_000))
    stand.filled(StateRecord(b"deleted", None))
    assert TEXT.hex() in stand.contents()
    opened = stand.open(keys=NEW_KEY)
    changed = [StateRecord(row.key, TEXT + b"!") for row in ROWS[::100]]
    for row in changed:
        assert None is opened.write(row)
    wait_until(lambda: opened.store.key_ids == list(NEW_KEY))
    assert TEXT.hex() not in stand.contents()
    opened.store.close()
    again = stand.open(keys=NEW_KEY)
    assert [*{row.key: row for row in ROWS + changed}.values(), *LOG] == again.records
    assert FORMAT_WRITTEN == again.meta.format_version


def test_interrupted_rotation_needs_both_keys_and_resumes_with_the_remaining_rows(stand, monkeypatch):
    stand.filled(*ROWS, *LOG, keys=OLD_KEY)
    next_transaction = reencryption.Reencryption.next_transaction

    def crash_after_one_slice(running):
        if running.rows_done:
            raise StoreFailed("crash")
        return next_transaction(running)

    opened = stand.open(keys=OLD_KEY)
    with monkeypatch.context() as patch:
        patch.setattr(reencryption.Reencryption, "next_transaction", crash_after_one_slice)
        opened.store.use_keys(NEW_KEY)
        wait_until(lambda: opened.store.failure)
    done = opened.store.reencryption.rows_done
    assert 0 < done < opened.store.reencryption.rows_total == len(ROWS + LOG)
    opened.store.close()
    for given, missing in ((OLD_KEY, NEW_KEY), (NEW_KEY, OLD_KEY)):
        with pytest.raises(StoreKeyMissing, match=f"encrypted with key {next(iter(missing))}, but the given keys are"):
            stand.open(keys=given)
    passes = set()
    monkeypatch.setattr(reencryption.Reencryption, "next_transaction", lambda r: passes.add(r) or next_transaction(r))
    opened = stand.open(keys=NEW_KEY | OLD_KEY)
    wait_until(lambda: opened.store.key_ids == list(NEW_KEY))
    opened.store.close()
    assert [len(ROWS + LOG) - done] == [each.rows_done for each in passes]
    assert ROWS + LOG == stand.open(keys=NEW_KEY).records


@pytest.mark.parametrize(("keys", "message"), [({}, "no key was given"), (NEW_KEY, "the given keys are")])
def test_store_without_its_key_is_refused_and_not_touched(stand, keys, message):
    stand.filled(LOG[0], keys=OLD_KEY)
    before = stand.contents()
    with pytest.raises(StoreKeyMissing, match=message):
        stand.open(keys=keys)
    assert before == stand.contents()


@pytest.mark.parametrize(
    "change",
    [
        "UPDATE {state} SET data = substr(data, 2)",
        "UPDATE {state} SET checksum = checksum - 1",
        "UPDATE {state} SET {key} = substr({key}, 1, 3)",
        "UPDATE {log} SET id = id + 1",
        "UPDATE {state} SET data = (SELECT data FROM {log})",
    ],
)
def test_altered_or_moved_row_does_not_open(stand, change):
    stand.filled(ROWS[0], LOG[0], keys=NEW_KEY)
    stand.sql(change)
    with pytest.raises(CorruptRecord, match="does not decrypt"):
        stand.open(keys=NEW_KEY)


def test_plain_row_with_a_correct_checksum_does_not_open_in_an_encrypted_store(stand):
    stand.filled(ROWS[0], keys=NEW_KEY)
    stand.sql(f"UPDATE {{state}} SET data = {{key}}, checksum = {checksum_of(ROWS[0].key, ROWS[0].key)}")
    with pytest.raises(CorruptRecord, match="is not encrypted"):
        stand.open(keys=NEW_KEY)
    stand.sql(
        "UPDATE meta SET value = replace(value, ':', ',plain:') WHERE name = 'encryption'"
        if stand.server is None
        else "UPDATE crdtmesh_stores SET encryption = replace(encryption, ':', ',plain:')"
    )
    with pytest.raises(CorruptRecord, match=r"list of storage keys .* was altered"):
        stand.open(keys=NEW_KEY)


def test_data_key_changes_with_each_run_and_after_its_number_of_rows(stand, monkeypatch):
    monkeypatch.setattr(row_codec, "ROWS_PER_DATA_KEY", 2)
    for _ in range(2):
        opened = stand.open(keys=NEW_KEY)
        for _ in range(3):
            opened.write(LOG[0])
        opened.store.close()
    assert [1, 1, 2, 2] == sorted(count for (count,) in stand.sql("SELECT count(*) FROM {log} GROUP BY checksum"))
    assert [LOG[0]] * 6 == stand.open(keys=NEW_KEY).records
