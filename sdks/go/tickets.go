package crdtmesh

import (
	"context"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// TicketTerms are the permissions of an access ticket.
type TicketTerms struct {
	// Keys are patterns of SYSTEM/KEY, such as "shop/*". The key of an actor is its name, that of an instance TEMPLATE/NAME.
	Keys []string
	// Call, Read and Write allow calling these actors, and reading and writing their states.
	Call, Read, Write bool
	// TTL is the ticket's lifetime: five minutes if 0, and at most an hour because it cannot be revoked singly.
	TTL time.Duration
}

// Ticket issues an access ticket for a browser client, which every node accepts as a bearer token. It cannot grant more
// than this client's own permissions.
func (m *Mesh) Ticket(ctx context.Context, terms TicketTerms) (string, error) {
	if terms.TTL < 0 {
		return "", notApplied("invalid_request", "expected a time to live of 0 or more, got %v", terms.TTL)
	}
	found, err := ask[wire.IssueTicketRequest, wire.IssueTicketResponse](ctx, m, "crdtmesh.v1.Tickets/Issue", &wire.IssueTicketRequest{
		Keys: terms.Keys, Call: terms.Call, Read: terms.Read, Write: terms.Write,
		TtlS: uint32(min((terms.TTL+time.Second-1)/time.Second, 1<<32-1)),
	})
	return found.GetTicket(), err
}
