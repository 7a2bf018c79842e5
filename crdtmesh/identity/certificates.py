"""Reads the dates, names and keys of certificates. Like `authority`, it is slow to import."""

import contextlib
import functools
import hashlib
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from crdtmesh.common.pem_files import pem
from crdtmesh.identity.errors import IdentityError


class Validity(NamedTuple):
    """When a certificate begins and ends, in seconds since 1970."""

    start_s: float
    end_s: float

    @property
    def lifetime_s(self) -> float:
        """The length of the period."""
        return self.end_s - self.start_s

    def covers(self, now_s: float) -> bool:
        """Returns whether the certificate is valid at that time."""
        return self.start_s <= now_s < self.end_s


def load_all(data: bytes) -> list[x509.Certificate]:
    """Parses one certificate in DER, or all certificates of a PEM file.

    Raises:
        IdentityError: there is no certificate, or one is damaged.
    """
    try:
        with contextlib.suppress(ValueError):
            return [x509.load_der_x509_certificate(data)]
        return x509.load_pem_x509_certificates(pem(data))
    except (ValueError, x509.InvalidVersion) as error:
        raise IdentityError(f"a certificate in PEM expected: {error}") from None


def validity(certificate: x509.Certificate) -> Validity:
    """Returns a certificate's own dates."""
    return Validity(certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp())


@functools.lru_cache(4_096)  # a client is checked at each request
def expiry_s(certificate: bytes) -> float:
    """Returns when a certificate in PEM or DER expires, in seconds since 1970."""
    return validity(load_all(certificate)[0]).end_s


def uris_in(extensions: x509.Extensions) -> list[str]:
    """Returns the URIs among the subject alternative names of a certificate or a signing request."""
    try:
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return names.get_values_for_type(x509.UniformResourceIdentifier)


@functools.lru_cache(64)  # a readmitted client is checked at each request
def public_key_hash(certificate: bytes) -> str:
    """Returns the hexadecimal SHA-256 hash of a certificate's public key."""
    key = load_all(certificate)[0].public_key()
    return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def is_issued_by(certificate: x509.Certificate, authorities: bytes) -> bool:
    """Returns whether one of the CAs in a PEM file has signed a certificate."""
    for authority in load_all(authorities):
        with contextlib.suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(authority)
            return True
    return False


def is_signed(data: bytes, signature: bytes, authorities: bytes) -> bool:
    """Returns whether one of the CAs in a PEM file has made a signature with `Authority.signature`."""
    for authority in load_all(authorities):
        key = authority.public_key()
        if isinstance(key, ec.EllipticCurvePublicKey):
            with contextlib.suppress(InvalidSignature):
                key.verify(signature, data, ec.ECDSA(hashes.SHA256()))
                return True
    return False
