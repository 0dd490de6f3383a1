//! The options of the client and the embedded server, with their defaults and documentation.

use super::{Arg, Default, Kind};
use super::{arg, opt};

pub(crate) static OPTIONS: &[Arg] = &[
    arg(
        "hosts",
        Kind::Text,
        "A comma-separated list of `host:port` addresses, optionally followed by a chroot path \
         such as `/app`.",
    ),
    opt(
        "session_timeout_ms",
        Kind::U32,
        Default::Number(10_000),
        "The session timeout to request, in milliseconds. The server may grant a different value.",
    ),
    opt(
        "connect_timeout_ms",
        Kind::U32,
        Default::Number(10_000),
        "The maximum time to wait for the first connection, in milliseconds.",
    ),
    opt(
        "auth",
        Kind::AuthList,
        Default::Empty,
        "The credentials to authenticate with. The client sends them again each time it \
         reconnects.",
    ),
    opt(
        "read_only",
        Kind::Bool,
        Default::Bool(false),
        "Whether the client may connect to a read-only server.",
    ),
    opt(
        "in_flight_limit",
        Kind::U32,
        Default::Number(16_384),
        "The maximum number of requests that can await a response. Further calls fail with \
         `IN_FLIGHT_FULL`.",
    ),
    opt(
        "tls_ca_file",
        Kind::Text,
        Default::Null,
        "The path of a PEM, PKCS12 or JKS file with the CA certificates to trust. If unset, the \
         client trusts the operating system's certificates. Setting any TLS option enables TLS for \
         all connections.",
    ),
    opt(
        "tls_cert_file",
        Kind::Text,
        Default::Null,
        "The path of the client certificate, either a PEM file or a PKCS12 or JKS store that \
         includes the private key. If unset, the client presents no certificate.",
    ),
    opt(
        "tls_key_file",
        Kind::Text,
        Default::Null,
        "The path of the client's private key, in PEM format. Leave this unset if `tls_cert_file` \
         contains the key.",
    ),
    opt(
        "tls_store_password",
        Kind::Text,
        Default::Null,
        "The password for PKCS12 and JKS stores and for an encrypted private key.",
    ),
    opt(
        "tls_verify",
        Kind::TlsVerify,
        Default::Null,
        "How to verify the server's certificate. If unset, the client uses `full` verification \
         when another option enables TLS, and connects without TLS otherwise.",
    ),
    opt(
        "tls_server_name",
        Kind::Text,
        Default::Null,
        "The name that the server's certificate must match. If unset, the client uses the server's \
         host name.",
    ),
    opt(
        "sasl_user",
        Kind::Text,
        Default::Null,
        "The user name for SASL DIGEST-MD5 authentication, which runs on every connection. If \
         unset, the client does not use SASL.",
    ),
    opt("sasl_password", Kind::Text, Default::Null, "The password for `sasl_user`."),
    opt(
        "renew_session",
        Kind::Bool,
        Default::Bool(false),
        "Whether to open a new session automatically when the session expires, instead of failing \
         every later call. Watches carry over to the new session, but ephemeral znodes do not. Use \
         this for clients that read and write data and do not create ephemeral znodes directly.",
    ),
    opt(
        "host_silence_ms",
        Kind::U32,
        Default::Number(0),
        "How long the application may be unresponsive, in milliseconds. If the event loop does not \
         run or no callback returns within this time, the client abandons its session so that \
         other clients can acquire its locks, leadership and jobs. 0 disables the check.",
    ),
    opt(
        "default_acl",
        Kind::AclList,
        Default::Null,
        "The ACL of every znode that a recipe creates, and of every create that passes no ACL. If \
         unset, the znodes of a task queue get the queue's ACL. The other znodes of a client with \
         credentials inherit the ACL of a parent that restricts who may create children. The rest \
         grant all permissions to everyone.",
    ),
    opt(
        "max_request_bytes",
        Kind::U32,
        Default::Number(1_048_575),
        "The maximum size of a request, in bytes. Set it to the servers' `jute.maxbuffer`. The \
         limit on payloads and results is 48,575 bytes lower. A higher value does not raise an \
         App's limit on arguments in Python, or on results in Python and Node.",
    ),
    opt(
        "unread_event_limit",
        Kind::U32,
        Default::Number(100_000),
        "The maximum number of events that wait in one iterator, or for the client's callbacks. An \
         event counts once more for every 1,024 bytes of its path and data. At the limit, a \
         persistent watch is removed, and an iterator ends with `NO_WATCHER`. Must be at least \
         16.",
    ),
];

pub(crate) static SERVER_OPTIONS: &[Arg] = &[
    opt(
        "listen",
        Kind::Text,
        Default::Null,
        "The `host:port` address to listen on. If unset, the server picks a free port on the \
         loopback interface.",
    ),
    opt(
        "data_dir",
        Kind::Text,
        Default::Null,
        "The data directory. If unset, the server uses a temporary directory that is deleted along \
         with the server.",
    ),
    opt(
        "tick_time_ms",
        Kind::U32,
        Default::Number(2_000),
        "ZooKeeper's `tickTime`, in milliseconds. The server grants session timeouts between 2 and \
         20 ticks.",
    ),
    opt(
        "properties",
        Kind::Properties,
        Default::Null,
        "Additional settings, named as in `zoo.cfg` or as Java system properties. Examples are \
         `extendedTypesEnabled` and `ssl.keyStore.location`.",
    ),
];
