"""The flags for automatic membership changes: joining a cluster and removing dead members.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.base.guards import STRICT, STRICT_SECRET
from petcd.server.config.flag import Flag, Kind, petcd_only

JOINING = petcd_only(
    Flag(
        "join",
        Kind.URLS,
        "",
        "Comma-separated client URLs of a running cluster. A member without data adds itself to "
        "that cluster, and bootstraps a new cluster only with --bootstrap-expect. A member with "
        "data checks that its member ID is still valid.",
        guard=None,
    ),
    *(
        Flag(f"join-{name}", Kind.TEXT, "", text, guard=STRICT)
        for name, text in (
            ("user", "User with the root role, for --join if authentication is enabled."),
            ("password-file", "Path to a file that contains the password of --join-user."),
            (
                "cert-file",
                "Path to the client certificate for --join (default: --client-cert-file, "
                "--cert-file or the peer certificate).",
            ),
            ("key-file", "Path to the private key for --join-cert-file."),
            (
                "trusted-ca-file",
                "Path to the CA certificates for verifying the --join URLs (default: "
                "--trusted-ca-file or --peer-trusted-ca-file).",
            ),
        )
    ),
    Flag(
        "join-password",
        Kind.TEXT,
        "",
        "Password of --join-user. Other local users can read command lines, so prefer "
        "ETCD_JOIN_PASSWORD or --join-password-file.",
        guard=STRICT_SECRET,
    ),
    Flag(
        "bootstrap-expect",
        Kind.UINT,
        "0",
        "Number of initial members. The members at the --join URLs bootstrap a cluster when all of "
        "them respond and none has data. 0 disables the bootstrap.",
        guard=None,
    ),
    Flag(
        "bootstrap-only",
        Kind.BOOL,
        "false",
        "Create the data directory of an initial member, and exit. The member can then always run "
        "with --join. Fails if a member at a --join URL has data, or if a request to it times out.",
        guard=None,
    ),
    Flag(
        "remove-dead-members-after",
        Kind.DURATION,
        "0s",
        "While this member is the leader, remove members that have not responded for this long. "
        "0 disables the removal.",
        guard=None,
    ),
    Flag(
        "min-cluster-size",
        Kind.UINT,
        "3",
        "Number of voting members below which --remove-dead-members-after never shrinks the "
        "cluster.",
        guard=None,
    ),
    Flag(
        "statefulset-credentials-dir",
        Kind.TEXT,
        "",
        "Path to the service account files of a Kubernetes StatefulSet's pod. The member then "
        "removes scaled-down members, and delays its shutdown while the quorum needs it. The Helm "
        "chart sets this flag.",
        guard=None,
    ),
)
