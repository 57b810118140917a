"""A parsed X.509 certificate.

`cryptography` parses most fields on first use. `Certificate` reads them all up front, so that a
malformed certificate fails in one place, with one exception type.
"""

import ipaddress
import threading
import warnings

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from petcd.transport.tls import lenient_der
from petcd.transport.tls.identity import Identity

_PARSE_ERRORS = (
    *(ValueError, TypeError, KeyError, x509.InvalidVersion),
    *(x509.DuplicateExtension, x509.UnsupportedGeneralNameType),
)
_WARNING_FILTERS = threading.Lock()
"""A lock for `warnings.catch_warnings`, which changes global state. Clients may connect from
several threads."""


class MalformedCertificate(ValueError):
    """The bytes are not a DER-encoded certificate."""


class Certificate:
    """A parsed X.509 certificate. Parsing checks neither its signature nor its validity."""

    def __init__(self, der: bytes) -> None:
        """Parse a DER-encoded certificate. Raises MalformedCertificate."""
        self.der = der
        self.is_strict = True
        """False if `cryptography` could not parse the original bytes, so that the `x509` attribute
        was parsed from a re-encoded copy (see `lenient_der`). The copy's signature is invalid, so
        use the copy only to read fields."""
        # `cryptography` warns about things that Go accepts, such as the serial number 0.
        with _WARNING_FILTERS, warnings.catch_warnings(action="ignore"):
            try:
                self._parse(der)
            except _PARSE_ERRORS as error:
                self.is_strict = False
                try:
                    self._parse(lenient_der.to_strict(der))
                    self.issuer, self.subject = lenient_der.issuer_and_subject(der)
                except _PARSE_ERRORS:
                    raise MalformedCertificate(str(error)) from None

    def _parse(self, der: bytes) -> None:
        self.x509 = parsed = x509.load_der_x509_certificate(der)
        self.serial_number = parsed.serial_number
        self.subject = parsed.subject.public_bytes()
        self.issuer = parsed.issuer.public_bytes()
        self.name = parsed.subject.rfc4514_string()
        """The subject as readable text, for error messages."""
        self.not_before = parsed.not_valid_before_utc
        self.not_after = parsed.not_valid_after_utc
        self.extensions = parsed.extensions
        self.identity = self._identity()

    def extension[Extension: x509.ExtensionType](self, kind: type[Extension]) -> Extension | None:
        """The value of an extension, or None if the certificate lacks it."""
        return next((each.value for each in self.extensions if isinstance(each.value, kind)), None)

    def is_signed_by(self, issuer: Certificate) -> bool:
        """Whether the subject of `issuer` is this certificate's issuer name, and the key of
        `issuer` signed this certificate. A true result does not mean that either certificate is
        trusted."""
        try:
            self.x509.verify_directly_issued_by(issuer.x509)
        except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
            return False
        return True

    def _identity(self) -> Identity:
        common_names = self.x509.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
        names = [*(self.extension(x509.SubjectAlternativeName) or ())]
        addresses = (name.value for name in names if isinstance(name, x509.IPAddress))
        return Identity(
            str(common_names[-1].value) if common_names else "",
            tuple(name.value for name in names if isinstance(name, x509.DNSName)),
            tuple(ipaddress.ip_address(str(address)) for address in addresses),
        )
