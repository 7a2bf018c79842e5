"""Contents of a system's Secrets: the authority, the nodes' certificates, tokens, and the store settings.

Each function takes the entries that exist and returns the entries that should exist. It returns equal entries unless
something is missing, is due for renewal, or is derived from an argument that has changed. Time is an argument.
"""

import base64
import binascii
import datetime as dt
import hmac
import secrets
from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.controller import names
from crdtmesh.controller.fields import MISSING_SECRET, Rejected
from crdtmesh.controller.remotes import Outside
from crdtmesh.controller.resources import AUTOSCALER_MAX_DEFAULT, ActorSystem
from crdtmesh.identity import keys, tokens
from crdtmesh.identity.authority import Authority, expiry, new_request
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import Name

Files = Mapping[str, bytes]

AUTHORITY: Final = "authority.pem"
CONTROLLER_TOKEN: Final = "controller.token"  # noqa: S105 - the name of an entry
CONTROLLER_NAME: Final = "kubernetes-controller"
STORAGE_KEY: Final = "SPAWN_STATESTORE_KEY"
_AUTHORITY_KEY: Final = "authority.key"
_SHARED: Final = (AUTHORITY, "gossip.keys", "cluster.secret")
_STORE_TYPE: Final = "PROXY_DATABASE_TYPE"

# A third of a certificate's year, so that a controller may be down for months.
CERTIFICATE_RENEWAL: Final = dt.timedelta(days=120)
# More than a certificate's year, so that no certificate is shortened by the authority's end.
AUTHORITY_RENEWAL: Final = dt.timedelta(days=730)

# Entries of Spawn's credentials Secret, the node's variable for each, and whether it is required.
_DATABASE_ENTRIES: Final = (
    ("host", "PROXY_DATABASE_HOST", True),
    ("port", "PROXY_DATABASE_PORT", False),
    ("database", "PROXY_DATABASE_NAME", False),
    ("username", "PROXY_DATABASE_USERNAME", True),
    ("password", "PROXY_DATABASE_SECRET", True),
)


class Keys(NamedTuple):
    """The entries of a system's Secrets for the authority, for clients and for Prometheus.

    `callers` are the other systems whose tokens its nodes accept, and `caller_role` is the role of these tokens.
    """

    authority: Files
    client: Files
    metrics: Files
    callers: tuple[str, ...] = ()
    caller_role: str = "client"


def authority_files(system: str, existing: Files, *, now: dt.datetime) -> dict[str, bytes]:
    """Returns the authority, the gossip key, the cluster secret and the controller's token.

    An authority that nears its end is reissued with the same key, so all certificates stay valid.

    Raises:
        Rejected: the authority, the gossip key or the secret is missing or damaged. These are never replaced.
    """
    if not existing:
        authority = Authority.new(system, now=now)
        return {
            AUTHORITY: authority.certificate,
            _AUTHORITY_KEY: authority.key,
            "gossip.keys": keys.encode_keys([secrets.token_bytes(keys.KEY_SIZE_BYTES)]),
            "cluster.secret": secrets.token_hex(32).encode(),
            CONTROLLER_TOKEN: _new_token(),
        }
    where = f"Secret {system}/{names.authority_secret(system)}"
    if missing := [key for key in (*_SHARED, _AUTHORITY_KEY) if not existing.get(key)]:
        raise Rejected(f"{where} has no {', '.join(missing)}; restore it from a backup", MISSING_SECRET)
    try:
        authority = Authority.load(existing[AUTHORITY], existing[_AUTHORITY_KEY])
        keys.parse_keys(existing["gossip.keys"])
    except IdentityError as error:
        raise Rejected(f"{where}: {error}") from None
    found = {CONTROLLER_TOKEN: _new_token(), **existing}
    if expiry(authority.certificate) - now < AUTHORITY_RENEWAL:
        found[AUTHORITY] = Authority.new(system, now=now, key=authority.key).certificate
    return found


def client_files(authority: Files, existing: Files) -> dict[str, bytes]:
    """Returns what a client outside the system's pods needs. A missing token is replaced, which revokes the old one."""
    return {AUTHORITY: authority[AUTHORITY], "token": existing.get("token") or _new_token()}


def partner_files(partner: str, partner_keys: Keys, caller: str) -> dict[str, bytes]:
    """Returns the files of `remote_dir` with which `caller` reaches another system of this cluster."""
    return {
        f"{partner}.pem": partner_keys.authority[AUTHORITY],
        f"{partner}.token": _caller_token(partner_keys, caller),
    }


def outside_files(system: Outside, given: Files) -> dict[str, bytes]:
    """Returns the files of `remote_dir` for a system elsewhere, from the entries of the Secret that it names.

    Raises:
        Rejected: an entry is missing.
    """
    if not (given.get(AUTHORITY) and given.get("token")):
        message = f"remote system {system.name}: expected a Secret {system.credentials} with {AUTHORITY} and token"
        raise Rejected(message, MISSING_SECRET)
    return {f"{system.name}.pem": given[AUTHORITY], f"{system.name}.token": given["token"]}


def _caller_token(called: Keys, caller: str) -> bytes:
    """Derives a caller's token, so that the passes of both systems agree without writing each other's Secrets.

    It changes with the client token, but the holders of that token cannot compute it.
    """
    digest = hmac.digest(called.authority[_AUTHORITY_KEY], called.client["token"] + caller.encode(), "sha256")
    return tokens.token_text(digest).encode()


def identity_files(
    system: str, host: str, pods: int, system_keys: Keys, existing: Files, *, now: dt.datetime
) -> dict[str, bytes]:
    """Returns the identity folder of a host's nodes. It never contains the authority's key.

    Args:
        pods: how many ordinals need a certificate. Spare ones are issued, because a kubelet may cache the Secret.
    """
    authority = system_keys.authority
    signer = Authority.load(authority[AUTHORITY], authority[_AUTHORITY_KEY])
    expires_s = int(expiry(signer.certificate).timestamp())
    entries = [
        tokens.TokenEntry(name=name, role=role, hash=tokens.hash_of(token_of(token)), expires_s=expires_s)
        for name, role, token in (
            (CONTROLLER_NAME, "operator", authority[CONTROLLER_TOKEN]),
            ("client", "client", system_keys.client["token"]),
            ("metrics", "reader", system_keys.metrics["token"]),
            *(
                (f"system-{caller}", system_keys.caller_role, _caller_token(system_keys, caller))
                for caller in system_keys.callers
            ),
        )
    ]
    found = {key: authority[key] for key in _SHARED}
    found["tokens.json"] = tokens.tokens_file(entries)
    is_same_authority = existing.get(AUTHORITY) == authority[AUTHORITY]
    issued = sum(key.endswith(".pem") and key != AUTHORITY for key in existing)
    for ordinal in range(max(pods, issued, AUTOSCALER_MAX_DEFAULT)):
        node = names.pod_name(host, ordinal)
        bundle = existing.get(f"{node}.pem", b"")
        if not is_same_authority or _is_due(bundle, now):
            request = new_request(node)
            bundle = request.bundle(signer.sign(request.signing_request, Name(system, "node", node), now=now))
        found[f"{node}.pem"] = bundle
    return found


def store_variables(system: ActorSystem, credentials: Files, existing: Files, *, has_data: bool) -> dict[str, bytes]:
    """Returns the nodes' store settings, as Spawn's variables. A storage key is kept permanently once it is in use.

    Args:
        credentials: entries of the Secret that the system names; none for a native store.
        has_data: whether any node has a volume.

    Raises:
        Rejected: an entry is missing or invalid, or the change would make stored data unreadable.
    """
    before = existing.get(_STORE_TYPE, b"").decode(errors="replace")
    if has_data and before and before != system.store:
        raise Rejected(f"spec.statestore.type: the system has data in a {before} store, so the type cannot change")
    where = f"Secret {system.credentials}"
    found = {_STORE_TYPE: system.store.encode()}
    if system.store != "native":
        for entry, variable, is_required in _DATABASE_ENTRIES:
            # `echo TEXT | base64` appends a newline.
            if value := credentials.get(entry, b"").rstrip(b"\r\n"):
                found[variable] = value
            elif is_required:
                raise Rejected(f"{where} has no entry {entry}", MISSING_SECRET)
        port = found.get("PROXY_DATABASE_PORT", b"1").strip()
        if not (port.isdigit() and len(port) <= 5 and 0 < int(port) <= 65_535):
            raise Rejected(f"{where}: port is not a port number")
        found["PROXY_DATABASE_SSL"] = str(system.uses_ssl).lower().encode()
        found["PROXY_DATABASE_SSL_VERIFY"] = str(system.verifies_ssl).lower().encode()
    given, stored = credentials.get("encryptionKey", b"").strip(), existing.get(STORAGE_KEY, b"")
    if given and not _is_storage_key(given):
        raise Rejected(f"{where}: encryptionKey must be 32 bytes in base64, as from `openssl rand -base64 32`")
    if has_data and given and stored and given != stored:
        raise Rejected(f"{where}: encryptionKey differs from the key that the system's data is encrypted with")
    if given or stored or system.is_encrypted or system.store != "native":
        found[STORAGE_KEY] = given or stored or base64.b64encode(secrets.token_bytes(32))
    return found


def token_of(entry: bytes) -> str:
    """Returns the token in a Secret's entry."""
    return tokens.token_in(entry.decode(errors="replace"))


def _new_token() -> bytes:
    return tokens.token_text(secrets.token_bytes(tokens.TOKEN_SIZE_BYTES)).encode()


def _is_due(bundle: bytes, now: dt.datetime) -> bool:
    try:
        return not bundle or expiry(bundle) - now < CERTIFICATE_RENEWAL
    except IdentityError:
        return True


def _is_storage_key(text: bytes) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) == 32
    except binascii.Error:
        return False
