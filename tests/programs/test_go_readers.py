"""An ordinary Go program that meets the readers of plain forms, spellings, sets and message types."""

from google.protobuf.timestamp_pb2 import Timestamp

from tests.e2e.conftest import nodes
from tests.programs.sdk_values_helpers import served
from tests.sdks.programs import make_go_module
from tests.sdks.toolchains import require, run

__all__ = ["nodes"]

PROGRAM = """package main

import (
	"context"
	"fmt"
	"net"
	"os"

	"example.com/crdtmesh"
	"google.golang.org/protobuf/types/known/timestamppb"
)

type Product struct {
	Name  string
	Cents int `json:"cents"`
}

func main() {
	menu := crdtmesh.NewActor("menu", crdtmesh.LWWMap[Product]).
		Handle("rewrite", func(_ context.Context, m *crdtmesh.Map[Product]) error {
			tea, _ := m.Get("tea")
			m.Put("tea", tea)
			return nil
		})
	seen := crdtmesh.NewActor("seen", crdtmesh.ORSet[net.IP]).
		Handle("add", func(_ context.Context, s *crdtmesh.Set[net.IP]) (bool, error) {
			defer s.Add(net.IP{127, 0, 0, 1})
			return s.Has(net.IP{127, 0, 0, 1}), nil
		})
	clock := crdtmesh.NewActor("clock", crdtmesh.Stateless).
		Handle("seconds", func(_ context.Context, _ *crdtmesh.None, at *timestamppb.Timestamp) (int64, error) {
			return at.Seconds, nil
		})
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	host, _ := mesh.Serve(context.Background(), "shop", menu, seen, clock)
	fmt.Println("serving")
	host.Wait()
}
"""


async def test_tags_name_fields_sets_keep_their_form_and_a_message_of_its_own_type_is_read(nodes, tmp_path):
    require("go")
    make_go_module(tmp_path)
    (tmp_path / "main.go").write_text(PROGRAM)
    run("go", "build", "-ldflags=-s", "-o", "host", "main.go", folder=tmp_path)

    async with served(nodes, tmp_path / "host") as client:
        await client.map("shop", "menu").put("tea", {"Name": "Tea", "Cents": 250})
        await client.invoke("shop", "menu", "rewrite")
        assert {"Name": "Tea", "cents": 250} == dict((await client.state.get("shop", "menu")).value["tea"])
        assert [False, True] == [await client.invoke("shop", "seen", "add") for _ in range(2)]
        assert [[127, 0, 0, 1]] == [list(each) for each in (await client.state.get("shop", "seen")).value]
        assert 5 == await client.invoke("shop", "clock", "seconds", Timestamp(seconds=5))
