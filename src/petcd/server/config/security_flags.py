"""The flags for TLS, browser access and authentication.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.base.guards import LENIENT, STRICT
from petcd.server.config.flag import Flag, Kind

_CLIENT_TLS = "client-transport-security"
_PEER_TLS = "peer-transport-security"

SECURITY = (
    Flag(
        "cert-file",
        Kind.TEXT,
        "",
        "Path to the TLS certificate that the server presents to clients.",
        yaml=(_CLIENT_TLS, "cert-file"),
        guard=LENIENT,
    ),
    Flag(
        "key-file",
        Kind.TEXT,
        "",
        "Path to the private key for --cert-file.",
        yaml=(_CLIENT_TLS, "key-file"),
        guard=LENIENT,
    ),
    Flag(
        "client-cert-auth",
        Kind.BOOL,
        "false",
        "Require clients to present a certificate signed by --trusted-ca-file (mutual TLS).",
        yaml=(_CLIENT_TLS, "client-cert-auth"),
        guard=LENIENT,
    ),
    Flag(
        "client-cert-file",
        Kind.TEXT,
        "",
        "Path to the TLS certificate that --join and a v2 proxy present to members.",
        yaml=(_CLIENT_TLS, "client-cert-file"),
        guard=LENIENT,
    ),
    Flag(
        "client-key-file",
        Kind.TEXT,
        "",
        "Path to the private key for --client-cert-file.",
        yaml=(_CLIENT_TLS, "client-key-file"),
        guard=LENIENT,
    ),
    Flag(
        "client-crl-file",
        Kind.TEXT,
        "",
        "Path to the certificate revocation list (CRL) for client certificates.",
        guard=LENIENT,
    ),
    Flag(
        "client-cert-allowed-hostname",
        Kind.TEXT,
        "",
        "Comma-separated host names, one of which a client certificate must be valid for.",
        yaml=(_CLIENT_TLS, "allowed-hostname"),
        guard=LENIENT,
    ),
    Flag(
        "trusted-ca-file",
        Kind.TEXT,
        "",
        "Path to the CA certificates for verifying client certificates.",
        yaml=(_CLIENT_TLS, "trusted-ca-file"),
        guard=LENIENT,
    ),
    Flag(
        "auto-tls",
        Kind.BOOL,
        "false",
        "Generate a self-signed certificate for client connections.",
        yaml=(_CLIENT_TLS, "auto-tls"),
        guard=LENIENT,
    ),
    Flag(
        "peer-cert-file",
        Kind.TEXT,
        "",
        "Path to the TLS certificate that this member presents to its peers.",
        yaml=(_PEER_TLS, "cert-file"),
        guard=LENIENT,
    ),
    Flag(
        "peer-key-file",
        Kind.TEXT,
        "",
        "Path to the private key for --peer-cert-file.",
        yaml=(_PEER_TLS, "key-file"),
        guard=LENIENT,
    ),
    Flag(
        "peer-client-cert-auth",
        Kind.BOOL,
        "false",
        "Require peers to present a certificate signed by --peer-trusted-ca-file (mutual TLS).",
        yaml=(_PEER_TLS, "client-cert-auth"),
        guard=LENIENT,
    ),
    Flag(
        "peer-client-cert-file",
        Kind.TEXT,
        "",
        "Path to the TLS certificate for outgoing peer connections (default: --peer-cert-file).",
        yaml=(_PEER_TLS, "client-cert-file"),
        guard=LENIENT,
    ),
    Flag(
        "peer-client-key-file",
        Kind.TEXT,
        "",
        "Path to the private key for --peer-client-cert-file.",
        yaml=(_PEER_TLS, "client-key-file"),
        guard=LENIENT,
    ),
    Flag(
        "peer-trusted-ca-file",
        Kind.TEXT,
        "",
        "Path to the CA certificates for verifying peer certificates.",
        yaml=(_PEER_TLS, "trusted-ca-file"),
        guard=LENIENT,
    ),
    Flag(
        "peer-cert-allowed-cn",
        Kind.TEXT,
        "",
        "Comma-separated common names (CN), one of which a peer certificate must have.",
        yaml=(_PEER_TLS, "allowed-cn"),
        guard=LENIENT,
    ),
    Flag(
        "peer-cert-allowed-hostname",
        Kind.TEXT,
        "",
        "Comma-separated host names, one of which a peer certificate must be valid for.",
        yaml=(_PEER_TLS, "allowed-hostname"),
        guard=LENIENT,
    ),
    Flag(
        "peer-auto-tls",
        Kind.BOOL,
        "false",
        "Generate a self-signed certificate for peer connections.",
        note="encrypts but does not authenticate peers; incompatible with flags that need a CA",
        yaml=(_PEER_TLS, "auto-tls"),
        guard=LENIENT,
    ),
    Flag(
        "self-signed-cert-validity",
        Kind.UINT,
        "1",
        "Validity of the certificates that --auto-tls and --peer-auto-tls generate, in years.",
        guard=None,
    ),
    Flag(
        "peer-crl-file",
        Kind.TEXT,
        "",
        "Path to the certificate revocation list (CRL) for peer certificates.",
        guard=LENIENT,
    ),
    Flag(
        "cipher-suites",
        Kind.LIST,
        "",
        "Comma-separated cipher suites allowed for TLS 1.2, using Go's names.",
        guard=LENIENT,
    ),
    Flag(
        "cors",
        Kind.LIST,
        "",
        "Comma-separated origins whose web pages may use this member (CORS), or '*' for all.",
        note="etcd's default is '*', which lets any website use a member through a browser",
        guard=LENIENT,
    ),
    Flag(
        "host-whitelist",
        Kind.LIST,
        "*",
        "Comma-separated host names accepted in the Host header of HTTP requests without TLS.",
        guard=LENIENT,
    ),
    Flag(
        "tls-min-version",
        Kind.TEXT,
        "TLS1.2",
        "Minimum TLS version: TLS1.2 or TLS1.3.",
        guard=LENIENT,
    ),
    Flag(
        "tls-max-version",
        Kind.TEXT,
        "",
        "Maximum TLS version: TLS1.2 or TLS1.3 (empty: no maximum).",
        guard=None,
    ),
    Flag(
        "peer-skip-client-san-verification",
        Kind.BOOL,
        "false",
        "Accept a peer whose address is not among its certificate's subject alternative names "
        "(SAN).",
        yaml=(_PEER_TLS, "skip-client-san-verification"),
        guard=LENIENT,
    ),
)

AUTH = (
    Flag(
        "initial-root-password-file",
        Kind.TEXT,
        "",
        "Path to a file with the root password of a new cluster, which then starts with "
        "authentication enabled. Never changes an existing cluster. --join logs in with this "
        "password by default. Alternatives: ETCD_ROOT_PASSWORD and ETCD_ROOT_PASSWORD_FILE.",
        is_petcd_only=True,
        guard=STRICT,
    ),
    Flag(
        "require-auth",
        Kind.BOOL,
        "false",
        "Do not start in a cluster without authentication, unless root has run `auth disable`. The "
        "default is true with a root password.",
        is_petcd_only=True,
        guard=STRICT,
    ),
    Flag(
        "auth-token",
        Kind.TEXT,
        "simple",
        "Type of authentication token: 'simple', or "
        "'jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m'. An empty value disables "
        "tokens.",
        guard=LENIENT,
    ),
    Flag(
        "bcrypt-cost",
        Kind.UINT,
        "10",
        "bcrypt cost for hashing passwords, from 4 to 31. Any other value selects the default.",
        guard=LENIENT,
    ),
    Flag(
        "auth-token-ttl",
        Kind.UINT,
        "300",
        "Time after its last use at which a simple token expires, in seconds.",
        guard=LENIENT,
    ),
)
