/** Reads the node's address and the client's credentials from the environment. */
import { X509Certificate } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { createSecureContext } from 'node:tls'
import type { Credentials } from './credentials.js'
import { notApplied } from './errors.js'
import { warnOnce } from './warnings.js'

const DEFAULT_ADDRESS = '127.0.0.1:9980'
const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|\[::1\]):\d+$/

/** Identifies this program to the node that has started it with `--host-command`. It is empty in other programs. */
export function commandId(): string {
  return variable('_CRDTMESH_COMMAND_ID')
}

/** Returns the address for a program that names none. */
export function defaultAddress(fromEnvironment = false): string {
  const endpoint = variable('CRDTMESH_ENDPOINT') || DEFAULT_ADDRESS
  if (fromEnvironment || commandId()) return endpoint
  if (endpoint !== DEFAULT_ADDRESS) {
    const advice = 'pass { fromEnvironment: true } to connect'
    warnOnce(`CRDTMESH_ENDPOINT is ${endpoint}, but this client connects to ${DEFAULT_ADDRESS}; ${advice}`)
  }
  return DEFAULT_ADDRESS
}

/**
 * Returns the credentials for an address. With TLS, the environment supplies the authority if there is none, and the
 * token and certificate if there is neither. Without TLS, it supplies only a token, and only for loopback. Throws a
 * MeshError that names an unusable variable.
 */
export function credentialsFor(address: string, given: Credentials): Credentials {
  if (!address.startsWith('tls:')) return LOOPBACK.test(address) && !given.token ? withLoopbackToken(given) : given
  const authority = given.authority || readAuthority(given)
  if (given.token || given.certificate) return { ...given, ...(authority && { authority }) }
  const token = readToken()
  const certificate = readFileOf('CRDTMESH_CLIENT_CERTIFICATE', certificateIn)
  return { token, ...(authority && { authority }), ...(certificate && { certificate }) }
}

function readToken(): string {
  return readVariable('CRDTMESH_TOKEN', tokenIn) || readFileOf('CRDTMESH_TOKEN_FILE', tokenIn)
}

/** Most callers need no token on loopback, so an unusable variable only causes a warning. */
function withLoopbackToken(given: Credentials): Credentials {
  try {
    const token = readToken()
    return token ? { ...given, token } : given
  } catch (reason) {
    warnOnce(`${(reason as Error).message}; connecting without a token`)
    return given
  }
}

/** A program with its own token may rely on the default authorities, so an unusable variable does not stop it. */
function readAuthority({ token }: Credentials): string {
  try {
    return readFileOf('CRDTMESH_AUTHORITY', authorityIn)
  } catch (reason) {
    if (!token) throw reason
    warnOnce(`${(reason as Error).message}; using the default authorities`)
    return ''
  }
}

/** Node.js ignores its extra authorities once a connection names one, but the program may rely on them. */
function authorityIn(text: string): string {
  checkPem('certificates', () => new X509Certificate(text))
  const extra = process.env.NODE_EXTRA_CA_CERTS ?? ''
  return existsSync(extra) ? `${text}\n${readFileSync(extra)}` : text
}

function certificateIn(text: string): string {
  checkPem('a certificate and its unencrypted private key', () => createSecureContext({ cert: text, key: text }))
  return text
}

function checkPem(expected: string, parse: () => unknown): void {
  try {
    parse()
  } catch (reason) {
    throw new Error(`expected ${expected} in PEM: ${(reason as Error).message}`)
  }
}

/** Finds the token in saved text, such as JSON or a wrapped line. Other text may be an access ticket. */
function tokenIn(text: string): string {
  const token = /crdtmesh-token-1\.[\w-]{43}/.exec(text.replace(/\s/g, ''))?.[0] ?? text.trim()
  if (!/^[!-~]+$/.test(token)) throw new Error('expected a token as `crdtmesh tokens issue` prints it')
  return token
}

/** Returns an environment variable without the blanks and quotes that `docker run --env-file` keeps. */
function variable(name: string): string {
  return (process.env[name] ?? '').trim().replace(/^(["'])(.*?)\1(?:\s+#.*)?$/, '$2')
}

function readVariable(name: string, parse: (value: string) => string): string {
  const value = variable(name)
  try {
    return value && parse(value)
  } catch (reason) {
    throw notApplied('not_connected', `${name}: ${(reason as Error).message}`)
  }
}

function readFileOf(name: string, parse: (text: string) => string): string {
  // Credentials are ASCII, so this removes a byte-order mark and decodes the UTF-16 that PowerShell writes.
  return readVariable(name, (path) => parse(readFileSync(path, 'latin1').replace(/[^\n -~]/g, '')))
}
