"""A contract with views, for the tests."""

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding

HEAD = """
syntax = "proto3";
package depot;
import "google/api/annotations.proto";
import "google/protobuf/timestamp.proto";
import "spawn/actors/extensions.proto";
enum Size { SMALL = 0; LARGE = 1; }
message Place { string row_name = 1; }
message Item {
  string sku = 1 [(spawn.actors.actor_id) = true];
  int32 count = 2 [(spawn.actors.searchable) = true];
  string name = 3; Size size = 4; Place place = 5; repeated string tags = 6; optional int32 limit = 7;
  bool inStock = 8; bytes code = 9; uint64 big = 10; float weight = 11; google.protobuf.Timestamp due = 12;
}
message Ask { string sku = 1; int32 least = 2; Size size = 3; repeated string skus = 4; }
message Items { repeated Item items = 1; }
message Total { int64 total = 1; google.protobuf.Timestamp created_at = 2; }
message Totals { repeated Total totals = 1; }
service StockList {
  option (spawn.actors.actor) = { kind: PROJECTION, stateful: true, state_type: ".depot.Item" };
"""


def contract(**queries):
    """Each query is SQL, or a tuple of SQL, response type, field and page size."""
    text = HEAD
    for name, query in queries.items():
        sql, response, field, size = (query, "Items", "items", 0) if isinstance(query, str) else query
        text += f"""rpc {name}(Ask) returns ({response}) {{
            option (spawn.actors.view) = {{ query: "{sql}", map_to: "{field}", page_size: {size} }};
            option (google.api.http) = {{ get: "/{name.lower()}" }};
        }}\n"""
    return text + "}\n"


def compiled(folder, **queries):
    (folder / "depot.proto").write_text(contract(**queries))
    return Transcoding(read_protos(folder))
