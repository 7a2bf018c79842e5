"""The generated classes of a contract can be imported beside the SDK."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors.classes import command

pytestmark = pytest.mark.slow

SPAWN = Path(__file__).parents[6] / "proto" / "spawn"
CART = """
syntax = "proto3";
package shop.v1;
import "google/api/annotations.proto";
import "google/longrunning/operations.proto";
import public "spawn/actors/extensions.proto";
import public "shop/v1/item.proto";
message Put { string user = 1 [(spawn.actors.actor_id) = true]; Item item = 2; spawn.actors.Kind kind = 3; }
service Cart {
  option (spawn.actors.actor) = { kind: UNNAMED, sourceable: true, events_retention_strategy: { infinite: true } };
  rpc Add(Put) returns (google.longrunning.Operation) { option (google.api.http).post = "/carts/{user}"; }
}
"""
ITEM = """
syntax = "proto3";
package shop.v1;
import "spawn/actors/extensions.proto";
message Item { string sku = 1 [(spawn.actors.searchable) = true]; }
"""
UNITS = 'syntax = "proto3"; message Price { int32 cents = 1; }'
TILL = """
syntax = "proto3";
import "units.proto";
import public "shop/v1/cart.proto";
message Sale { Price price = 1; shop.v1.Put put = 2; }
service Till { rpc Sell(Sale) returns (Price); }
"""
BELL = """
syntax = "proto3";
import "spawn/actors/protocol.proto";
message Ring { spawn.Noop nothing = 1; }
"""


def run_with_classes(folder: Path, files: dict[str, str], program: str) -> str:
    for name, text in files.items():
        (folder / "protos" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "protos" / name).write_text(text)
    result = CliRunner().invoke(command, [str(folder / "protos"), f"--python_out={folder / 'out'}", "--grpc"])
    assert 0 == result.exit_code, result.exception
    assert ["google", "spawn"] == [name for name in ("google", "spawn") if not (folder / "out" / name).exists()]
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=folder / "out", capture_output=True, text=True, check=False
    )
    assert 0 == done.returncode, done.stderr[-500:]
    return done.stdout.strip()


def test_classes_with_spawns_options_load_beside_the_sdk(tmp_path: Path) -> None:
    program = """
import sys
import shop.v1.item_pb2
print("crdtmesh" in sys.modules)
from crdtmesh.sdk import Client, System
from shop.v1.cart_pb2 import Item, Put
from shop.v1.cart_pb2_grpc import CartStub
print(Put(item=Item(sku="tea"), kind="TASK").kind)
"""
    assert "False\n5" == run_with_classes(tmp_path, {"shop/v1/cart.proto": CART, "shop/v1/item.proto": ITEM}, program)
    assert (tmp_path / "out/shop/v1/cart_pb2.pyi").exists()


@pytest.mark.parametrize(("prefix", "path"), [("", "."), ("out.", "..")], ids=["top level", "in a package"])
def test_classes_that_import_each_other_load_beside_an_init_file(tmp_path: Path, prefix: str, path: str) -> None:
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "__init__.py").touch()
    files = {"shop/v1/cart.proto": CART, "shop/v1/item.proto": ITEM, "till-one.proto": TILL, "units.proto": UNITS}
    program = f"""
import pickle, sys
sys.path[0] = {path!r}
from {prefix}till_one_pb2 import Item, Sale
from {prefix}till_one_pb2_grpc import TillStub
from {prefix}shop.v1.cart_pb2_grpc import CartStub
sale = pickle.loads(pickle.dumps(Sale(price={{"cents": 5}}, put={{"item": Item(sku="tea")}})))
print(sale.price.cents, sale.put.item.sku)
"""
    assert "5 tea" == run_with_classes(tmp_path, files, program)
    assert "from ...shop.v1 import item_pb2" in (tmp_path / "out/shop/v1/cart_pb2.pyi").read_text()


def test_copies_of_spawns_files_are_replaced_by_the_classes_of_the_sdk(tmp_path: Path) -> None:
    shutil.copytree(SPAWN, tmp_path / "protos" / "spawn")
    program = "from crdtmesh.sdk import Client; from bell_pb2 import Ring; print(Ring().nothing.DESCRIPTOR.full_name)"
    assert "spawn.Noop" == run_with_classes(tmp_path, {"bell.proto": BELL}, program)
