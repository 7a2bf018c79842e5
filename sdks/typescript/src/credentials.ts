/** The credentials for `tls:` addresses. */

export interface Credentials {
  /** As `crdtmesh tokens issue` prints it. */
  token?: string
  /** The certificate of the cluster's authority, PEM. */
  authority?: string | Buffer
}
