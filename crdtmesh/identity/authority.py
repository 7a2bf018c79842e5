"""The authority of a cluster: a P-256 key that signs the certificates of its nodes and clients.

This module decides the contents of certificates. It imports `cryptography`, which takes a tenth of a second, so import
it only where it is needed. An existing external authority can be used instead, if its certificates carry the same
names.
"""

import datetime as dt
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from crdtmesh.common.pem_files import HAS_PASSWORD, pem
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import SERVER_NAME, Name, parse

AUTHORITY_DAYS: Final = 3_650
CERTIFICATE_DAYS: Final = 365

# Certificates are backdated, because the clocks of newly installed machines may be wrong.
_BACKDATED: Final = dt.timedelta(hours=1)

# X.509's limit for a common name. Truncating it is harmless, because identities are checked by the URI.
_COMMON_NAME_CHARS_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class Request:
    """A new private key with its certificate signing request. The key never leaves its machine."""

    key: ec.EllipticCurvePrivateKey
    signing_request: bytes

    def bundle(self, certificate: bytes) -> bytes:
        """Returns the contents of an identity file: the private key, then the certificate."""
        return _private_pem(self.key) + certificate


class Authority:
    """Signs certificates of one cluster."""

    def __init__(self, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> None:
        self._certificate = certificate
        self._key = key

    @classmethod
    def new(cls, cluster: str, *, now: dt.datetime, days: int = AUTHORITY_DAYS, key: bytes | None = None) -> Authority:
        """Creates an authority for a cluster, with the given PEM private key or a new key.

        Raises:
            IdentityError: the key is not a P-256 key in PEM.
        """
        private = ec.generate_private_key(ec.SECP256R1()) if key is None else _authority_key(key)
        subject = _subject(f"{cluster} authority")
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(subject)
            .public_key(private.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - _BACKDATED)
            .not_valid_after(now + dt.timedelta(days=days))
            # Path length 0 forbids intermediate authorities, so a node's key cannot certify further nodes.
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_usage(is_authority=True), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(private.public_key()), critical=False)
            .add_extension(
                x509.SubjectAlternativeName([x509.UniformResourceIdentifier(f"spiffe://{cluster}")]), critical=False
            )
        )
        return cls(builder.sign(private, hashes.SHA256()), private)

    @classmethod
    def load(cls, certificate: bytes, key: bytes) -> Authority:
        """Loads an authority from its private key and a certificate file that includes the matching certificate.

        Raises:
            IdentityError: the files are not a certificate and its key.
        """
        try:
            found = x509.load_pem_x509_certificates(pem(certificate))
            private = _private_key(key)
        except ValueError as error:
            raise IdentityError(f"an authority's certificate and key in PEM expected: {error}") from None
        # The file has several certificates while one authority replaces another.
        own = [one for one in found if one.public_key() == private.public_key()]
        if not isinstance(private, ec.EllipticCurvePrivateKey) or not own:
            raise IdentityError("the authority's key is not the one of its certificate")
        # A renewed authority may have kept its key. Its old certificate would shorten everything that it signs.
        return cls(max(own, key=lambda one: one.not_valid_after_utc), private)

    @property
    def certificate(self) -> bytes:
        """The authority's certificate, in PEM."""
        return self._certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key(self) -> bytes:
        """The authority's private key, in PEM."""
        return _private_pem(self._key)

    @property
    def cluster(self) -> str:
        """The cluster that the authority signs for.

        Raises:
            IdentityError: its certificate names none.
        """
        try:
            names = self._certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        except x509.ExtensionNotFound:
            names = x509.SubjectAlternativeName([])
        for uri in names.get_values_for_type(x509.UniformResourceIdentifier):
            if uri.startswith("spiffe://") and "/" not in uri.removeprefix("spiffe://"):
                return uri.removeprefix("spiffe://")
        raise IdentityError("the authority's certificate names no cluster; it was not made by crdtmesh certs init")

    def signature(self, data: bytes) -> bytes:
        """Signs a record of the revocation list."""
        return self._key.sign(data, ec.ECDSA(hashes.SHA256()))

    def sign(self, request: bytes, name: Name, *, now: dt.datetime, days: int = CERTIFICATE_DAYS) -> bytes:
        """Certifies the public key of a signing request under `name`; names in the request are ignored.

        Returns:
            The certificate, in PEM. It never outlives the authority.

        Raises:
            IdentityError: the request is malformed, is not signed by its own key, or has no P-256 key; or the authority
                has expired.
        """
        try:
            found = x509.load_pem_x509_csr(pem(request))
        except ValueError as error:
            raise IdentityError(f"a signing request in PEM expected: {error}") from None
        key = found.public_key()
        if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
            raise IdentityError("a signing request with a P-256 key expected")
        if not found.is_signature_valid:
            raise IdentityError("the signing request is not signed by its own key")
        end = min(now + dt.timedelta(days=days), self._certificate.not_valid_after_utc)
        if self._certificate.not_valid_after_utc <= now:
            raise IdentityError(
                f"the authority's certificate expired on {end:%Y-%m-%d %H:%M} UTC by this machine's clock; to replace "
                "it, see docs/operations/security.md"
            )
        is_node = name.role == "node"
        uses = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if is_node else [])]
        alternatives: list[x509.GeneralName] = [x509.UniformResourceIdentifier(name.uri)]
        if is_node:
            alternatives.append(x509.DNSName(SERVER_NAME))
        certificate = (
            x509.CertificateBuilder()
            .subject_name(_subject(name.name))
            .issuer_name(self._certificate.subject)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - _BACKDATED)
            .not_valid_after(end)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(is_authority=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)


def new_request(common_name: str) -> Request:
    """A fresh P-256 key and its signing request."""
    key = ec.generate_private_key(ec.SECP256R1())
    found = x509.CertificateSigningRequestBuilder().subject_name(_subject(common_name)).sign(key, hashes.SHA256())
    return Request(key, found.public_bytes(serialization.Encoding.PEM))


def fingerprint(certificate: bytes) -> str:
    """Returns the hexadecimal SHA-256 fingerprint of the first certificate in a PEM file.

    Raises:
        IdentityError: the text is not a certificate.
    """
    return _load(certificate).fingerprint(hashes.SHA256()).hex()


def expiry(certificates: bytes) -> dt.datetime:
    """Returns the earliest expiry time of the certificates in a PEM file. Private keys in it are ignored.

    Raises:
        IdentityError: the file has no certificate.
    """
    try:
        return min(found.not_valid_after_utc for found in x509.load_pem_x509_certificates(pem(certificates)))
    except ValueError as error:
        raise IdentityError(f"a certificate in PEM expected: {error}") from None


def node_behind(der: bytes, authority: bytes, *, now: dt.datetime) -> Name:
    """Verifies a certificate from an unverified TLS connection, and returns the node name in it.

    Args:
        der: the server's certificate.
        authority: the authority's certificate in PEM, whose fingerprint was checked.

    Raises:
        IdentityError: the authority did not sign it, it is not valid now, or it names no node.
    """
    try:
        found = x509.load_der_x509_certificate(der)
        found.verify_directly_issued_by(_load(authority))
        names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, TypeError, InvalidSignature, x509.ExtensionNotFound:
        raise IdentityError("the server's certificate is not signed by the authority of the token") from None
    if not found.not_valid_before_utc <= now <= found.not_valid_after_utc:
        raise IdentityError("the server's certificate is not valid now; compare the clocks of the two machines")
    uris = names.get_values_for_type(x509.UniformResourceIdentifier)
    name = parse(uris[0]) if len(uris) == 1 else None
    if name is None or name.role != "node":
        raise IdentityError("the server's certificate names no node")
    return name


def _load(certificate: bytes) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(pem(certificate))
    except ValueError as error:
        raise IdentityError(f"a certificate in PEM expected: {error}") from None


def _private_key(data: bytes) -> PrivateKeyTypes:
    try:
        return serialization.load_pem_private_key(pem(data), password=None)
    except TypeError:
        raise IdentityError(HAS_PASSWORD) from None


def _authority_key(data: bytes) -> ec.EllipticCurvePrivateKey:
    try:
        key = _private_key(data)
    except ValueError as error:
        raise IdentityError(f"an authority's private key in PEM expected: {error}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or not isinstance(key.curve, ec.SECP256R1):
        raise IdentityError("an authority's private key has to be a P-256 key")
    return key


def _subject(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name[:_COMMON_NAME_CHARS_MAX])])


def _usage(*, is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )


def _private_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
