"""Text files as editors save them."""

import codecs

import pytest

from crdtmesh.common.text_files import UnreadableText, decode

TEXT = "name = 'Küche'\nport = 1\n"


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(TEXT.encode(), id="UTF-8"),
        pytest.param(TEXT.encode("utf-8-sig"), id="UTF-8 with a mark"),
        pytest.param(codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"), id="UTF-16, little end first"),
        pytest.param(codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"), id="UTF-16, big end first"),
        pytest.param(codecs.BOM_UTF32_LE + TEXT.encode("utf-32-le"), id="UTF-32"),
        pytest.param(TEXT.replace("\n", "\r\n").encode("utf-8-sig"), id="line ends of Windows"),
        pytest.param(TEXT.replace("\n", "\r").encode(), id="line ends of old editors"),
    ],
)
def test_every_encoding_with_a_bom_is_read_correctly(data: bytes) -> None:
    assert TEXT == decode(data)


def test_a_byte_of_another_encoding_is_named_with_its_line() -> None:
    with pytest.raises(UnreadableText, match="line 2: byte 0xfc is no UTF-8; save the file as UTF-8"):
        decode("# Küche\n".encode() + "name = 'Küche'".encode("cp1252"))


def test_utf_16_without_a_mark_is_refused() -> None:
    with pytest.raises(UnreadableText, match="line 1: a zero byte"):
        decode("port = 1".encode("utf-16-le"))


def test_an_empty_file_is_an_empty_text() -> None:
    assert "" == decode(b"")
    assert "" == decode(codecs.BOM_UTF8)
