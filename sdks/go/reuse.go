package crdtmesh

import "example.com/crdtmesh/internal/wire"

// reuse resets a sent or processed message, but keeps the memory of its repeated fields. With one call at a time,
// allocating them would be a third of a call's cost.
func reuse(message any) {
	switch m := message.(type) {
	case *wire.CallBatch:
		clear(m.Payload)
		*m = wire.CallBatch{
			Id: m.Id[:0], Actor: m.Actor[:0], Action: m.Action[:0], TypeUrl: m.TypeUrl[:0], Payload: m.Payload[:0], TimeoutMs: m.TimeoutMs[:0],
		}
	case *wire.ReplyBatch:
		clear(m.Payload)
		*m = wire.ReplyBatch{Id: m.Id[:0], TypeUrl: m.TypeUrl[:0], Payload: m.Payload[:0]}
	case *wire.UnaryCalls:
		clear(m.Rest)
		*m = wire.UnaryCalls{Id: m.Id[:0], Head: m.Head[:0], Rest: m.Rest[:0], TimeoutMs: m.TimeoutMs[:0]}
	case *wire.UnaryAnswers:
		clear(m.Response)
		*m = wire.UnaryAnswers{Id: m.Id[:0], Response: m.Response[:0]}
	case *wire.TurnBatch:
		clear(m.Payload)
		*m = wire.TurnBatch{
			Turn: m.Turn[:0], Actor: m.Actor[:0], Action: m.Action[:0], TypeUrl: m.TypeUrl[:0], Payload: m.Payload[:0], TimeoutMs: m.TimeoutMs[:0],
		}
	case *wire.HostBatch:
		clear(m.Payload)
		clear(m.Mutations)
		*m = wire.HostBatch{Turn: m.Turn[:0], TypeUrl: m.TypeUrl[:0], Payload: m.Payload[:0], Mutations: m.Mutations[:0]}
	}
}
