"""The rules of certificate renewal: what a node requests, what an issuer grants, and what the node accepts. No I/O.

A renewal changes only the dates. Because the key stays, a readmission that names it stays valid, and a single atomic
write replaces the certificate even if the key has a file of its own.
"""

import datetime as dt
import re
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from crdtmesh.common.pem_files import pem
from crdtmesh.identity.authority import Authority
from crdtmesh.identity.certificates import Validity, is_issued_by, load_all, uris_in, validity
from crdtmesh.identity.errors import IdentityError, RenewalRefused
from crdtmesh.identity.names import Name

# With the default lifetime, this many certificates reach more than two years back.
HISTORY_MAX: Final = 8

_DAY_S: Final = 86_400
_CERTIFICATE: Final = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", re.DOTALL)
_MALFORMED: Final = (
    ValueError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


def is_due(current: Validity, now_s: float) -> bool:
    """Returns whether a certificate is valid and has passed a third of its lifetime."""
    return current.start_s + current.lifetime_s / 3 <= now_s < current.end_s


def is_urgent(current: Validity, now_s: float) -> bool:
    """Returns whether a certificate is in the last twelfth of its lifetime, which is a month by default."""
    return current.end_s - now_s < current.lifetime_s / 12


def signing_request(key_file: bytes, holder: Name) -> bytes:
    """Returns a signing request in PEM for the private key in a file.

    Raises:
        IdentityError: the key is not of the kind that the cluster's own CA certifies.
    """
    try:
        key = serialization.load_pem_private_key(pem(key_file), password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise IdentityError("its key is not a P-256 key without a password")
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(holder.uri)])
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).add_extension(names, critical=True)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def grant(
    authority: Authority, request: bytes, holder: Name, presented: bytes, *, now_s: float, witness_s: float
) -> bytes:
    """Returns a new certificate in PEM with the name, key and lifetime of the presented certificate.

    Args:
        holder, presented: the name and the certificate with which the requester has authenticated.
        witness_s: the time by another machine's clock, which must agree with `now_s`.

    Raises:
        IdentityError: the request is refused.
    """
    current = load_all(presented)[0]
    dates = validity(current)
    try:
        parsed = x509.load_pem_x509_csr(request)
        is_own = uris_in(parsed.extensions) == [holder.uri] and parsed.public_key() == current.public_key()
    except _MALFORMED:
        raise RenewalRefused("malformed", "the signing request can't be parsed") from None
    if not is_own:
        raise RenewalRefused("other_name", f"the signing request is not for the name and key of {holder.uri}")
    if not is_issued_by(current, authority.certificate):
        raise RenewalRefused("other_authority", "another CA has issued it")
    skew_s = _skew_s_max(dates)
    if abs(now_s - witness_s) > skew_s:
        raise RenewalRefused("clock", f"the machines' clocks differ by {abs(now_s - witness_s) / 3600:.0f} hours")
    if not is_due(dates, witness_s) and not is_due(dates, now_s):
        raise RenewalRefused("not_due", "it is not due for renewal")
    # Backdated, so that every node whose clock is within the tolerance accepts the certificate at once.
    start = dt.datetime.fromtimestamp(now_s - skew_s, dt.UTC)
    renewed = authority.sign(request, holder, now=start, days=max(1, round(dates.lifetime_s / _DAY_S)))
    if validity(load_all(renewed)[0]).end_s <= dates.end_s:
        raise RenewalRefused("authority_ends", "it can't outlast the CA's certificate")
    return renewed


def accept(own_file: bytes, offered: bytes, authorities: bytes, *, now_s: float) -> bytes:
    """Returns the contents of a node's certificate file with the offered certificate in place of the current one.

    Raises:
        IdentityError: the offer is not a fresh, trusted certificate for the same name and key.
    """
    current, renewed = load_all(own_file)[0], load_all(offered)[0]
    if not is_issued_by(renewed, authorities):
        raise RenewalRefused("other_authority", "the new certificate is from a CA that this node does not trust")
    if not _has_same_holder(renewed, current):
        raise RenewalRefused("other_name", "the new certificate is for another name or key")
    dates = validity(renewed)
    if not dates.covers(now_s) or dates.end_s <= validity(current).end_s:
        raise RenewalRefused("clock", "the new certificate is not valid now, or ends no later; compare the clocks")
    return _with_certificate(own_file, renewed)


def extend_history(history: bytes, *own_files: bytes) -> bytes:
    """Returns a node's recent certificates in PEM, ending with those in `own_files`. Private keys are left out."""
    added = [load_all(each)[0] for each in own_files]
    recent = [each for each in _parse_history(history) if each not in added] + added
    return b"".join(each.public_bytes(serialization.Encoding.PEM) for each in recent[-HISTORY_MAX:])


def fall_back(own_file: bytes, history: bytes, authorities: bytes, *, now_s: float) -> bytes | None:
    """Returns the contents of an outdated certificate file with a valid certificate from the history, if it has one.

    A certificate that was renewed while the clock was ahead is not valid yet once the clock is corrected. The history
    has the newest certificate too, so a fallback that was caused by a slow clock is undone in the same way.
    """
    current = load_all(own_file)[0]
    if validity(current).covers(now_s):
        return None
    for each in reversed(_parse_history(history)):
        if validity(each).covers(now_s) and is_issued_by(each, authorities) and _has_same_holder(each, current):
            return _with_certificate(own_file, each)
    return None


def _parse_history(history: bytes) -> list[x509.Certificate]:
    try:
        return load_all(history)
    except IdentityError:  # an empty or damaged history must not prevent a renewal
        return []


def _has_same_holder(first: x509.Certificate, second: x509.Certificate) -> bool:
    return uris_in(first.extensions) == uris_in(second.extensions) and first.public_key() == second.public_key()


def _with_certificate(own_file: bytes, certificate: x509.Certificate) -> bytes:
    return _CERTIFICATE.sub(b"", pem(own_file)) + certificate.public_bytes(serialization.Encoding.PEM)


def _skew_s_max(dates: Validity) -> float:
    """Returns how far two clocks may differ. A day covers years of drift without NTP, and a wrong time zone."""
    return min(_DAY_S, dates.lifetime_s / 12)
