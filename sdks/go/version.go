package crdtmesh

import (
	"context"
	"strconv"
	"strings"
)

// Version is the version of this SDK. It works with nodes of version 0.2.0 and later.
const Version = "2.0.0"

const nodeVersionMin = "0.2.0"

// refuseNewerOptions returns an error if a call's metadata has an option that a node of version 0.2.0 would ignore.
func refuseNewerOptions(metadata map[string]string) error {
	for _, name := range [...]string{existingMetadata, jobAnswersMetadata} {
		if metadata[name] != "" {
			return notApplied("invalid_request", "%s needs version 0.3.0 on all nodes", name)
		}
	}
	return nil
}

// newerOption names a declaration of the host that a node of version 0.2.0 would ignore, or returns "".
func (h *Host) newerOption() string {
	for _, defined := range h.actors {
		switch tags := defined.declared.GetMetadata().GetTags(); {
		case tags[wasTag] != "":
			return "renaming"
		case tags[prefetchTag] != "":
			return "a prefetch limit"
		}
	}
	return ""
}

// checkOptions returns an error if the connected node would ignore an option in a call's metadata.
func (m *Mesh) checkOptions(ctx context.Context, metadata map[string]string) error {
	refusal := refuseNewerOptions(metadata)
	if refusal == nil || m.stub != nil {
		return nil
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	node, err := m.node(ctx)
	if err == nil && node.isOlder.Load() {
		return refusal
	}
	return err
}

// isOlder compares versions such as "0.10.2". Parts that are not numbers count as 0.
func isOlder(version, than string) bool {
	ours, theirs := strings.Split(version, "."), strings.Split(than, ".")
	for i := range min(len(ours), len(theirs)) {
		a, _ := strconv.Atoi(ours[i])
		b, _ := strconv.Atoi(theirs[i])
		if a != b {
			return a < b
		}
	}
	return len(ours) < len(theirs)
}
