// The path has no public address yet; scripts/set_repository.py gives it one, here and in all imports.
module example.com/crdtmesh

go 1.27.0

require (
	connectrpc.com/connect v1.21.1
	google.golang.org/protobuf v1.36.12
)
