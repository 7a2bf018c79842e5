package crdtmesh

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// FromEnvironment connects to the address in CRDTMESH_ENDPOINT, or to [DefaultAddress] if that is not set. [At] takes
// precedence.
func FromEnvironment() ConnectOption { return func(o *options) { o.usesEnvironment = true } }

// WithCertificate sets the credentials for tls: addresses: a client certificate, and the certificate of the cluster's
// authority. Load the file that `crdtmesh certs issue` writes with tls.LoadX509KeyPair(file, file).
func WithCertificate(certificate tls.Certificate, authority *x509.CertPool) ConnectOption {
	return func(o *options) { o.certificates, o.authority = []tls.Certificate{certificate}, authority }
}

// commandID identifies this program to the node that has started it with --host-command. It is empty in other programs.
func commandID() string { return os.Getenv("_CRDTMESH_COMMAND_ID") }

// defaultAddress returns the address for a program that names none.
func defaultAddress(usesEnvironment bool) string {
	endpoint := cmp.Or(variable("CRDTMESH_ENDPOINT"), DefaultAddress)
	if usesEnvironment || commandID() != "" {
		return endpoint
	}
	if endpoint != DefaultAddress {
		warnOnce(fmt.Sprintf("CRDTMESH_ENDPOINT is %s, but this client connects to %s; pass FromEnvironment() to Connect", endpoint, DefaultAddress))
	}
	return DefaultAddress
}

// credentials are what a client presents and trusts.
type credentials struct {
	token        string
	certificates []tls.Certificate
	authority    *x509.CertPool // nil for the system's authorities
	// pem is the text of the certificate files that were read. If it changes, the client needs a new connection.
	pem string
}

// completed returns the credentials for a tls: address. The environment supplies the authority if there is none, and the
// token and certificate if there is neither.
func (c credentials) completed() (*credentials, error) {
	hasIdentity := c.token != "" || len(c.certificates) > 0
	var err error
	if c.authority == nil {
		// A program with its own token may rely on the system's authorities to reach another cluster than the environment's.
		err = c.readAuthority(hasIdentity)
		if err != nil && c.token != "" {
			warnOnce(fmt.Sprintf("%v; using the system's authorities", err))
			err = nil
		}
	}
	if !hasIdentity {
		err = cmp.Or(err, c.readToken(), c.readCertificate())
	}
	if err != nil {
		return nil, notApplied("not_connected", "%v", err)
	}
	return &c, nil
}

// forLoopback returns the credentials for loopback without TLS. Most callers need no token there, so an unusable
// variable only causes a warning.
func (c credentials) forLoopback() *credentials {
	if c.token == "" {
		if err := c.readToken(); err != nil {
			warnOnce(fmt.Sprintf("%v; connecting without a token", err))
			c.token = ""
		}
	}
	return &c
}

// explain adds advice to the error of a TLS connection. A node that rejects a certificate just closes the connection.
func (c *credentials) explain(err error) error {
	var known *Error
	if !errors.As(err, &known) {
		return err
	}
	explained := *known
	switch {
	case isUntrusted(err) && c.authority == nil:
		explained.Message += "; set CRDTMESH_AUTHORITY to the file with the certificate of the cluster's authority"
	case known.Code == "connection_lost" && c.token == "":
		explained.Message += "; the node may require a valid client certificate, as in CRDTMESH_CLIENT_CERTIFICATE"
	default:
		return err
	}
	return &explained
}

func (c *credentials) readAuthority(trustsSystem bool) error {
	return readFileOf("CRDTMESH_AUTHORITY", func(text []byte) error {
		c.authority = x509.NewCertPool()
		if trustsSystem {
			system, _ := x509.SystemCertPool()
			c.authority = cmp.Or(system, c.authority)
		}
		c.pem += string(text)
		if !c.authority.AppendCertsFromPEM(text) {
			return errors.New("expected certificates in PEM")
		}
		return nil
	})
}

func (c *credentials) readCertificate() error {
	return readFileOf("CRDTMESH_CLIENT_CERTIFICATE", func(text []byte) error {
		certificate, err := tls.X509KeyPair(text, text)
		if err != nil {
			return fmt.Errorf("expected a certificate and its unencrypted private key in PEM: %w", err)
		}
		c.certificates = []tls.Certificate{certificate}
		c.pem += string(text)
		return nil
	})
}

func (c *credentials) readToken() error {
	text := variable("CRDTMESH_TOKEN")
	if text == "" {
		return readFileOf("CRDTMESH_TOKEN_FILE", c.setToken)
	}
	if err := c.setToken([]byte(text)); err != nil {
		return fmt.Errorf("CRDTMESH_TOKEN: %w", err)
	}
	return nil
}

var (
	issuedToken = regexp.MustCompile(`crdtmesh-token-1\.[\w-]{43}`)
	headerValue = regexp.MustCompile(`^[!-~]+$`)
	quotedValue = regexp.MustCompile(`^(?:"(.*?)"|'(.*?)')(?:\s+#.*)?$`)
)

// setToken finds the token in saved text, such as JSON or a wrapped line. Other text may be an access ticket.
func (c *credentials) setToken(text []byte) error {
	unwrapped := strings.Join(strings.Fields(string(text)), "")
	c.token = cmp.Or(issuedToken.FindString(unwrapped), strings.TrimSpace(string(text)))
	if !headerValue.MatchString(c.token) {
		return errors.New("expected a token as `crdtmesh tokens issue` prints it")
	}
	return nil
}

// variable returns an environment variable without the blanks and quotes that `docker run --env-file` keeps.
func variable(name string) string {
	bare := strings.TrimSpace(strings.TrimPrefix(os.Getenv(name), "\ufeff"))
	return quotedValue.ReplaceAllString(bare, "$1$2")
}

// readFileOf passes the file that a variable names to parse. It does nothing if the variable is not set.
func readFileOf(name string, parse func(text []byte) error) error {
	path := variable(name)
	if path == "" {
		return nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	// Credentials are ASCII, so this removes a byte-order mark and decodes the UTF-16 that PowerShell writes.
	text := slices.DeleteFunc(data, func(each byte) bool { return each == 0 || each > 0x7f })
	if err := parse(text); err != nil {
		return fmt.Errorf("%s: %s: %w", name, path, err)
	}
	return nil
}
