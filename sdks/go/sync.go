package crdtmesh

import (
	"context"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// MissingMember is a member whose earlier writes the node may lack.
type MissingMember struct {
	Name string
	// HeardAt is when the node last heard from the member; zero if it never has.
	HeardAt time.Time
}

// MembersMissing is the cause of the "timeout" error of [Mesh.Sync]. Get it with [errors.As].
type MembersMissing struct {
	// Missing is empty if the node is still looking for its cluster.
	Missing []MissingMember
	problem string
}

func (e *MembersMissing) Error() string { return e.problem }

// Sync waits until the connected node has the writes that each member, voter or not, had at the call. Shortly before
// the context's deadline, it fails with an error that wraps [MembersMissing].
func (m *Mesh) Sync(ctx context.Context) error {
	found, err := ask[wire.SyncRequest, wire.SyncResponse](ctx, m, "crdtmesh.v1.Cluster/Sync", &wire.SyncRequest{})
	if err != nil || found.GetComplete() {
		return err
	}
	cause := &MembersMissing{problem: found.GetProblem()}
	for _, member := range found.GetMissing() {
		missing := MissingMember{Name: member.GetName()}
		if ms := member.GetHeardAtMs(); ms > 0 {
			missing.HeardAt = time.UnixMilli(int64(ms))
		}
		cause.Missing = append(cause.Missing, missing)
	}
	return &Error{Code: "timeout", Outcome: NotApplied, Message: cause.problem, cause: cause}
}
