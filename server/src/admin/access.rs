//! Authorization of HTTP requests.
//!
//! An address says little about a caller, because a reverse proxy on the same machine makes every
//! caller look local. The console, `snapshot` and `restore` therefore always need credentials. As
//! in ZooKeeper, a caller that looks local may run the other commands without credentials, except
//! for those that list znodes once the server has an administrator.
//! `pinfold.adminTrustsLocalCallers` overrides that in either direction.

use std::net::{IpAddr, SocketAddr};

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, FORWARDED, HOST, HeaderName, VIA};
use pinfold_proto::acl::{Acl, Id, Perms};
use pinfold_proto::records::AuthPacket;
use pinfold_state::acl;

use crate::config;
use crate::security::authentication;
use crate::shared::Shared;

/// The headers that show that a proxy has forwarded the request.
const PROXY_HEADERS: [HeaderName; 4] = [
    FORWARDED,
    VIA,
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-real-ip"),
];
/// The header in which a browser reports whether a request is cross-site.
const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// The header in which the console's page sends its login, so that a proxy can use `Authorization`
/// for a login of its own.
const CONSOLE_LOGIN: HeaderName = HeaderName::from_static("x-pinfold-authorization");

/// The sender of an HTTP request.
pub(super) struct Caller {
    address: IpAddr,
    origin: RequestOrigin,
    /// The caller's login, in ZooKeeper's format: a scheme followed by credentials.
    authorization: Option<String>,
    /// The identities established by the caller's TLS certificate.
    certificate_ids: Vec<Id>,
}

/// Where a request comes from, judging by its address and its headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestOrigin {
    /// A program on this machine. It may be a proxy that does not identify itself.
    Local,
    /// Another machine.
    Remote,
    /// A proxy or a browser that acts for an unknown party.
    Forwarded,
}

/// The level of access that a command requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Read access to metrics and status that do not reveal clients, znodes or settings.
    Metrics,
    /// Access to commands that reveal clients, settings or the names in metrics, or that reset
    /// statistics. It is granted to administrators and to trusted local callers.
    Operator,
    /// Access to commands that list znodes regardless of their ACLs. It is granted to
    /// administrators and to trusted local callers. By default, that trust ends once the server has
    /// an administrator.
    Paths,
    /// Access to the data, as far as its ACLs allow. It is only granted to administrators: the
    /// super user, and the identities to which the root's ACL grants all permissions by name.
    Full,
}

/// The reason that a request was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccessError {
    /// The request has no credentials.
    MissingCredentials,
    /// A local caller has asked for a list of znodes without credentials.
    PrivatePaths,
    /// The credentials are invalid.
    NotAuthenticated,
    /// The caller is not an administrator.
    NotAuthorized,
    /// The caller has not authenticated with a scheme that the server requires of its clients.
    SchemeRequired,
    /// The console admits teams, but the request has no credentials.
    MissingLogin,
    /// The console admits teams, but the server does not know the caller's identity.
    UnknownUser,
    /// A team has asked the console about the server or its clients.
    AdministratorsOnly,
    /// A team that may only read has asked the console for a change.
    ReadOnlyUser,
}

impl AccessError {
    /// Returns `true` if the caller has sent credentials that may be wrong.
    pub(super) fn is_failed_login(self) -> bool {
        use AccessError::{NotAuthenticated, NotAuthorized, SchemeRequired, UnknownUser};
        matches!(self, NotAuthenticated | NotAuthorized | SchemeRequired | UnknownUser)
    }
}

impl Caller {
    pub(super) fn new(peer: SocketAddr, certificate_ids: Vec<Id>, headers: &HeaderMap) -> Caller {
        let address = peer.ip().to_canonical();
        let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        // Guard against DNS rebinding. A malicious site can make its host name resolve to this
        // machine. A local browser would then send that site's requests to this server.
        let is_local_host = headers.get(HOST).is_none() || text(&HOST).is_some_and(is_loopback);
        let is_forwarded = PROXY_HEADERS.iter().any(|name| headers.contains_key(name))
            || text(&SITE).is_some_and(|site| !["same-origin", "none"].contains(&site));
        let origin = if is_forwarded {
            RequestOrigin::Forwarded
        } else if !address.is_loopback() {
            RequestOrigin::Remote
        } else if is_local_host {
            RequestOrigin::Local
        } else {
            RequestOrigin::Forwarded
        };
        Caller { address, origin, authorization: login(headers, &AUTHORIZATION), certificate_ids }
    }

    /// Uses the login of the console's page in place of `Authorization`, if `headers` have one.
    ///
    /// Only the console may call this. A proxy can remove `Authorization` to block admin commands
    /// such as `snapshot`, and a second header must not bypass that.
    pub(super) fn with_console_login(self, headers: &HeaderMap) -> Caller {
        Caller { authorization: login(headers, &CONSOLE_LOGIN).or(self.authorization), ..self }
    }

    /// Checks that the caller has the given level of access.
    pub(super) fn authorize(&self, access: Access, shared: &Shared) -> Result<(), AccessError> {
        let trusts_local = shared.config.credentials.admin_trusts_local_callers;
        let is_trusted = self.origin == RequestOrigin::Local && trusts_local != Some(false);
        let keeps_paths_private = || trusts_local.is_none() && has_administrator(shared);
        match access {
            Access::Metrics => Ok(()),
            Access::Operator if is_trusted => Ok(()),
            Access::Paths if is_trusted && !keeps_paths_private() => Ok(()),
            Access::Paths if is_trusted && self.authorization.is_none() => {
                Err(AccessError::PrivatePaths)
            }
            _ => self.authorize_administrator(shared),
        }
    }

    /// Returns `true` if the caller may see the metrics that contain znode names. That is all that
    /// `pinfold.metricsToken` grants.
    pub(super) fn may_see_metric_names(&self, shared: &Shared) -> bool {
        let header = self.authorization.as_deref().and_then(|header| header.split_once(' '));
        let has_token = header.zip(shared.config.metrics.token.as_deref()).is_some_and(
            |((scheme, given), token)| {
                scheme.eq_ignore_ascii_case("bearer") && is_same_secret(given, token)
            },
        );
        has_token || self.authorize(Access::Operator, shared).is_ok()
    }

    /// Checks that the caller meets the server's requirement for clients to authenticate, if there
    /// is one. The super user is always admitted, because it can download all data anyway.
    pub(super) fn check_enforced_schemes(&self, shared: &Shared) -> Result<(), AccessError> {
        let mut ids = self.authenticate(shared).unwrap_or_default();
        // As on the client port, the connection itself establishes these identities.
        ids.extend(self.certificate_ids.iter().cloned().chain([self.address_id()]));
        match (shared.security.admits(&ids) || is_super(&ids), &self.authorization) {
            (true, _) => Ok(()),
            (false, None) => Err(AccessError::MissingCredentials),
            (false, Some(_)) => Err(AccessError::SchemeRequired),
        }
    }

    fn authorize_administrator(&self, shared: &Shared) -> Result<(), AccessError> {
        let ids = self.authenticate(shared)?;
        let root_acl = shared.state().node_at("/").map(|root| root.acl.clone()).unwrap_or_default();
        if self.is_administrator(&ids, &root_acl) {
            Ok(())
        } else {
            Err(AccessError::NotAuthorized)
        }
    }

    /// Returns `true` if `ids` include the super user, or if `root_acl` grants them all permissions
    /// by name.
    fn is_administrator(&self, ids: &[Id], root_acl: &[Acl]) -> bool {
        let names_caller = |entry: &&Acl| match entry.id.scheme.as_str() {
            "world" => false,
            "ip" => self.origin == RequestOrigin::Remote,
            _ => true,
        };
        let named: Vec<Acl> = root_acl.iter().filter(names_caller).cloned().collect();
        // `acl::allows` treats an empty ACL as open.
        is_super(ids) || (!named.is_empty() && grants_all(&named, ids))
    }

    /// Returns the identities to use for znode ACL checks.
    ///
    /// They include the IP address only for an administrator that connects directly from another
    /// machine. Otherwise, a proxy would open every znode whose ACL names the proxy's address.
    pub(super) fn identities(&self, shared: &Shared) -> Vec<Id> {
        let mut ids = self.authenticate(shared).unwrap_or_default();
        ids.retain(|id| id.scheme != "ip");
        if self.origin == RequestOrigin::Remote && self.authorize_administrator(shared).is_ok() {
            ids.insert(0, self.address_id());
        }
        ids
    }

    /// Counts and logs a request whose credentials were not accepted.
    pub(super) fn record_failed_login(&self, shared: &Shared) {
        /// The number of characters after which a user name is cut off.
        const MAX_USER_LEN: usize = 64;
        let Some(header) = &self.authorization else { return };
        shared.statistics.auth_failed.add(1);
        // Credentials without a colon may be a password or a token.
        let named = header.strip_prefix("digest ").and_then(|rest| rest.split_once(':'));
        let certified = self.certificate_ids.last().map_or("", |id| &id.id);
        let user = named.map_or(certified, |(user, _)| user);
        let user = String::from_iter(user.chars().take(MAX_USER_LEN));
        let address = self.address;
        if shared.statistics.login_log.allows(&format!("{address} {user}")) {
            tracing::warn!(%address, user, "a login to the console or the admin server failed");
        }
    }

    /// Returns the caller's IP address.
    pub(super) fn address(&self) -> IpAddr {
        self.address
    }

    fn address_id(&self) -> Id {
        Id::new("ip", self.address.to_string())
    }

    /// Returns the identities that the caller's login establishes.
    fn authenticate(&self, shared: &Shared) -> Result<Vec<Id>, AccessError> {
        let header = self.authorization.as_deref().ok_or(AccessError::MissingCredentials)?;
        let ids = match header.split_once(' ').unwrap_or((header, "")) {
            ("ip", _) => vec![self.address_id()],
            ("x509", _) => self.certificate_ids.clone(),
            ("digest", credentials) if !credentials.is_empty() => password_ids(shared, credentials),
            _ => Vec::new(),
        };
        if ids.is_empty() { Err(AccessError::NotAuthenticated) } else { Ok(ids) }
    }
}

/// Returns the text of the header `name`, unless it is missing or empty.
fn login(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let value = headers.get(name).filter(|value| !value.is_empty())?;
    Some(config::text::decode(value.as_bytes()))
}

/// Returns `false` if no super user is configured and the ACL of `/` names no identity, as on a new
/// server.
pub(super) fn has_administrator(shared: &Shared) -> bool {
    let config = &shared.config;
    let has_super_user = config.authentication.super_digest.is_some()
        || config.tls.super_user.is_some()
        || !config.sasl.super_users.is_empty();
    let state = shared.state();
    let mut entries = state.node_at("/").into_iter().flat_map(|root| root.acl.iter());
    has_super_user || entries.any(|entry| entry.id.scheme != "world")
}

/// Returns `true` if `list` grants each of the five permissions to one of `ids`.
pub(super) fn grants_all(list: &[Acl], ids: &[Id]) -> bool {
    let all = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];
    all.into_iter().all(|permission| acl::allows(list, permission, ids))
}

/// Returns the identities for `USER:PASSWORD`. HTTP has no SASL exchange, so the password of a SASL
/// user establishes that user's `sasl` identity in addition to the `digest` identity.
fn password_ids(shared: &Shared, credentials: &str) -> Vec<Id> {
    let auth = Some(credentials.as_bytes().to_vec().into());
    let packet = AuthPacket { kind: 0, scheme: "digest".to_owned(), auth };
    let mut ids = authentication::check(&shared.config, &packet, &[]).unwrap_or_default();
    if let Some(users) = &shared.security.users
        && let Some((user, password)) = credentials.split_once(':')
    {
        ids.extend(users.check_password(user, password).unwrap_or_default());
    }
    ids
}

/// Compares two secrets in a time that does not depend on where they differ.
fn is_same_secret(left: &str, right: &str) -> bool {
    let difference = left.bytes().zip(right.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
    std::hint::black_box(difference) == 0 && left.len() == right.len()
}

pub(super) fn is_super(ids: &[Id]) -> bool {
    ids.iter().any(|id| id.scheme == acl::SUPER_SCHEME)
}

/// Returns `true` if the host in `host[:port]` refers to this machine regardless of DNS.
fn is_loopback(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    let address = name.parse::<IpAddr>();
    name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use hyper::HeaderMap;
    use hyper::header::HeaderName;
    use pinfold_proto::acl::{Acl, Id, Perms};

    use super::{Caller, RequestOrigin};

    fn caller(peer: &str, headers: &[(&'static str, &str)]) -> Caller {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), value.parse().unwrap())
        };
        let headers: HeaderMap = headers.iter().map(header).collect();
        Caller::new(peer.parse().unwrap(), Vec::new(), &headers)
    }

    fn is_local(peer: &str, headers: &[(&'static str, &str)]) -> bool {
        caller(peer, headers).origin == RequestOrigin::Local
    }

    #[test]
    fn proxied_and_cross_site_requests_are_not_local() {
        assert!(is_local("127.0.0.1:9", &[]));
        for host in ["localhost", "localhost:8080", "127.0.0.1:8080", "[::1]:8080", "LocalHost"] {
            assert!(is_local("[::ffff:127.0.0.1]:9", &[("host", host)]), "{host}");
        }
        for host in ["zoo1:8080", "localhost.example.org", "10.0.0.1", "", "[::2]:1"] {
            assert!(!is_local("127.0.0.1:9", &[("host", host)]), "{host}");
        }
        assert!(!is_local("10.0.0.1:9", &[("host", "localhost")]));
        for header in ["x-forwarded-for", "x-real-ip", "forwarded", "via"] {
            assert!(!is_local("127.0.0.1:9", &[(header, "10.0.0.1")]), "{header}");
        }
        assert!(!is_local("127.0.0.1:9", &[("sec-fetch-site", "cross-site")]));
        assert!(is_local("127.0.0.1:9", &[("sec-fetch-site", "none")]));
    }

    #[test]
    fn address_in_the_root_acl_only_names_another_machine() {
        let entry = |address| Acl { perms: Perms::ALL, id: Id::new("ip", address) };
        let root_acl = [entry("127.0.0.1"), entry("10.0.0.1")];
        let is_administrator = |peer, headers| {
            let caller = caller(peer, headers);
            caller.is_administrator(&[caller.address_id()], &root_acl)
        };
        assert!(is_administrator("10.0.0.1:9", &[]));
        assert!(!is_administrator("10.0.0.2:9", &[]));
        assert!(!is_administrator("10.0.0.1:9", &[("x-forwarded-for", "10.0.0.2")]));
        assert!(!is_administrator("127.0.0.1:9", &[]));
    }
}
