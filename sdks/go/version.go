package crdtmesh

import (
	"strconv"
	"strings"
)

// Version is the version of this SDK. It works with nodes of this version and all later versions.
const Version = "0.3.0"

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
