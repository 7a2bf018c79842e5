"""Loading contract files in the layouts that users have."""

from __future__ import annotations

import importlib.util
from pathlib import Path

import pytest

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.errors import ConfigError

SHOP = """
syntax = "proto3";
import "google/type/date.proto";
message Day { google.type.Date date = 1; }
"""


def test_one_file_may_be_named_and_imports_what_is_beside_it(tmp_path: Path) -> None:
    (tmp_path / "goods.proto").write_text('syntax = "proto3"; message Crate {}')
    (tmp_path / "shop.proto").write_text('syntax = "proto3"; import "goods.proto"; message Shelf { Crate crate = 1; }')
    (tmp_path / "draft.proto").write_text("not yet")

    assert ["goods.proto", "shop.proto"] == [file.name for file in read_protos(tmp_path / "shop.proto").file]


def test_googles_common_files_are_found_where_their_package_is_installed(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_text(SHOP)

    assert ["google/type/date.proto", "shop.proto"] == [file.name for file in read_protos(tmp_path).file]


@pytest.mark.slow
def test_protoc_imports_neither_the_python_files_of_the_contract_nor_setuptools(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The container image has no setuptools, although grpcio-tools declares it.
    for path in ("protos/random.py", "protos/grpc_tools.py", "path/setuptools.py", "path/pkg_resources.py"):
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text("raise SystemExit(__file__)")
    (tmp_path / "protos/shop.proto").write_text('syntax = "proto3"; message Crate {}')
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "path"))

    assert ["shop.proto"] == [file.name for file in read_protos(tmp_path / "protos").file]


def test_error_that_quotes_latin_1_is_reported(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_bytes('syntax = "proto3"; import "größe.proto";'.encode("latin-1"))

    with pytest.raises(ConfigError, match="File not found"):
        read_protos(tmp_path)


def test_missing_google_package_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found = importlib.util.find_spec
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None if name == "google.type" else found(name))
    (tmp_path / "shop.proto").write_text(SHOP)

    with pytest.raises(ConfigError, match="pip install googleapis-common-protos"):
        read_protos(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["-shop.proto", "@shop.proto", "Der Laden ü.proto", "SHOP.PROTO"])
def test_files_may_have_any_name(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text('syntax = "proto3"; message Crate {}')

    assert [name] == [file.name for file in read_protos(tmp_path).file]
    assert [name] == [file.name for file in read_protos(tmp_path / name).file]


@pytest.mark.slow
def test_googles_services_are_read_and_other_copies_of_its_files_are_not(tmp_path: Path) -> None:
    bell = tmp_path / "google/bell/v1/bell.proto"
    for name, text in {
        "shop.proto": "package shop;",
        "signin/google/door.proto": "package shop.google;",
        "google/bell/v1/bell.proto": "package google.bell.v1;\nservice Bell {}",
        "google/bell/v1/unused.proto": "package google.bell.v1;",
        "third_party/google/api/annotations.proto": 'package google.api;\nimport "missing.proto";',
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f'syntax = "proto3";\n{text}')

    read = {each.name for each in read_protos(tmp_path).file}
    assert {"shop.proto", "signin/google/door.proto", "google/bell/v1/bell.proto"} == read
    # A copy may lack its imports. That is logged, and the other files are still served.
    bell.write_text(f'{bell.read_text()}\nimport "missing.proto";')
    assert ["shop.proto"] == [each.name for each in read_protos(tmp_path).file]


def test_import_with_wrong_case_is_reported(tmp_path: Path) -> None:
    (tmp_path / "Goods.proto").write_text('syntax = "proto3"; message Crate {}')
    (tmp_path / "shop.proto").write_text('syntax = "proto3"; import "goods.proto"; message Shelf { Crate crate = 1; }')

    with pytest.raises(ConfigError, match=r"goods\.proto is called Goods\.proto here"):
        read_protos(tmp_path)


def test_hidden_files_are_not_read(tmp_path: Path) -> None:
    mounted = tmp_path / "..2026"  # as Kubernetes mounts a ConfigMap
    mounted.mkdir()
    (mounted / "shop.proto").write_text('syntax = "proto3"; message Crate {}')
    (tmp_path / "..data").symlink_to(mounted.name)
    (tmp_path / "shop.proto").symlink_to("..data/shop.proto")
    (tmp_path / ".#shop.proto").symlink_to("ann@till.4711")
    (tmp_path / "._shop.proto").write_bytes(b"\x00\x05\x16\x07")

    assert ["shop.proto"] == [file.name for file in read_protos(tmp_path).file]


def test_only_compiler_errors_are_reported(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_text('import "google/protobuf/any.proto"; message Crate { int32 pieces; }')

    with pytest.raises(ConfigError, match=r"can't be compiled: (shop\.proto:[^\n]+\n?)+$"):
        read_protos(tmp_path)
