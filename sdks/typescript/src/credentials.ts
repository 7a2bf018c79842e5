/** The credentials for `tls:` addresses. */

/**
 * Credentials that are not set come from `CRDTMESH_AUTHORITY`, and from `CRDTMESH_TOKEN`, `CRDTMESH_TOKEN_FILE` or
 * `CRDTMESH_CLIENT_CERTIFICATE`. Their files are read again at each reconnect. The token is also sent to a loopback
 * address without TLS.
 */
export interface Credentials {
  /** As `crdtmesh tokens issue` prints it. */
  token?: string
  /** The certificate of the cluster's authority, PEM. */
  authority?: string | Buffer
  /** A client certificate and its private key, PEM, as in the file that `crdtmesh certs issue` writes. */
  certificate?: string | Buffer
}
