package crdtmesh

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndpointOfTheEnvironmentIsUsedOnlyOnRequest(t *testing.T) {
	logged := capturedLog(t)
	t.Setenv("CRDTMESH_ENDPOINT", "\"127.0.0.1:7\" # the node\r")
	expectEqual(t, "127.0.0.1:7", defaultAddress(true))
	expectEqual(t, "", logged.String())
	expectEqual(t, DefaultAddress, defaultAddress(false))
	expectEqual(t, 1, strings.Count(logged.String(), "CRDTMESH_ENDPOINT is 127.0.0.1:7"))
}

func TestTokenOfTheEnvironmentIsUsedOnlyWithTLSOrOnLoopbackAndWithoutAnExplicitToken(t *testing.T) {
	token, file := "crdtmesh-token-1."+strings.Repeat("a", 43), filepath.Join(t.TempDir(), "token")
	utf16 := "\xff\xfe" + strings.Join(strings.Split(`{"token": "`+token+"\"}\r\n", ""), "\x00") + "\x00"
	expectEqual(t, nil, os.WriteFile(file, []byte(utf16), 0o600))
	t.Setenv("CRDTMESH_TOKEN_FILE", file)
	for _, step := range []struct{ address, given, expected string }{
		{"tls:127.0.0.1:7", "", token}, {"tls:127.0.0.1:7", "own", "own"}, {"192.0.2.1:7", "", ""}, {"office:7", "", ""},
		{"127.0.0.1:7", "", token}, {"[::1]:7", "", token}, {"localhost:7", "", token}, {"localhost:7", "own", "own"},
	} {
		node, err := newConnection(step.address, &options{token: step.given})
		expectEqual(t, nil, err)
		expectEqual(t, step.expected, node.credentials.Load().token)
	}
}

func TestUnusableCredentialsAreRefusedWithTheNameOfTheirVariable(t *testing.T) {
	for _, name := range []string{"CRDTMESH_AUTHORITY", "CRDTMESH_TOKEN_FILE", "CRDTMESH_CLIENT_CERTIFICATE"} {
		for _, file := range []string{"go.mod", "absent"} {
			t.Setenv(name, file)
			_, err := credentials{}.completed()
			expectEqual(t, true, strings.HasPrefix(messageOf(err), name))
		}
		t.Setenv(name, "")
	}
}

func TestUnusableAuthorityOnlyWarnsAProgramWithItsOwnToken(t *testing.T) {
	logged := capturedLog(t)
	t.Setenv("CRDTMESH_AUTHORITY", filepath.Join(t.TempDir(), "absent"))
	_, err := credentials{token: "own"}.completed()
	expectEqual(t, nil, err)
	expectEqual(t, 1, strings.Count(logged.String(), "CRDTMESH_AUTHORITY"))
}

func TestClosedConnectionWithoutATokenNamesTheClientCertificate(t *testing.T) {
	closed := maybeApplied("connection_lost", "EOF")
	expectEqual(t, true, strings.Contains(messageOf((&credentials{}).explain(closed)), "client certificate"))
	expectEqual(t, "EOF", messageOf((&credentials{token: "own"}).explain(closed)))
}
