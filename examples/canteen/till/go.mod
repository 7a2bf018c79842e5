module till

go 1.25.0

require example.com/crdtmesh v0.0.0

require (
	connectrpc.com/connect v1.20.0 // indirect
	google.golang.org/protobuf v1.36.12
)

replace example.com/crdtmesh => ../../../sdks/go
