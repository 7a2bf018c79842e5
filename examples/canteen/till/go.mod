module till

go 1.27.0

require example.com/crdtmesh v0.0.0

require (
	connectrpc.com/connect v1.21.1 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

replace example.com/crdtmesh => ../../../sdks/go
