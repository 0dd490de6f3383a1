//! ACL validation, deduplication and permission checks.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pinfold_proto::acl::{Acl, Id, Perms};
use pinfold_proto::error::ErrorCode;
use sha1::{Digest, Sha1};

use crate::principal;

/// An ACL as it is stored in a znode.
pub type AclList = Vec<Acl>;

/// The scheme of the superuser identity, which passes every permission check. Only the server can
/// assign this identity. A client cannot supply it.
pub const SUPER_SCHEME: &str = "super";
/// The maximum number of entries in an ACL. This limit bounds the cost of permission checks. Every
/// request scans the ACLs of its znodes, and a multi can scan tens of thousands of ACLs. In
/// addition, each `auth` entry expands to all of the caller's identities.
const MAX_ENTRIES: usize = 1000;
/// The size of the pool below which unused ACLs are kept, in bytes.
const MIN_SWEEP_BYTES: usize = 16 << 10;
/// The schemes that count as authenticated. An `auth` entry expands to the caller's identities in
/// these schemes.
const AUTHENTICATED_SCHEMES: [&str; 3] = ["digest", "x509", "sasl"];

/// A pool that stores a single shared copy of each distinct ACL.
#[derive(Debug, Default)]
pub(crate) struct AclPool {
    lists: HashSet<Arc<AclList>>,
    /// The most recently interned ACL. It is cached because consecutive writes usually use the same
    /// ACL.
    last: Option<Arc<AclList>>,
    /// A cache of the last client ACL that `resolve` did not have to change.
    ///
    /// Such an ACL resolves to the same result for every caller, which makes it safe to cache.
    /// Other ACLs must not be cached. A result would then depend on the requests that a server
    /// handled earlier, and servers could disagree.
    last_unchanged: Option<Arc<AclList>>,
    /// The memory of `lists`, in bytes. Unused lists are dropped when it reaches `sweep_at`.
    bytes: usize,
    sweep_at: usize,
}

impl AclPool {
    /// Resolves a client's ACL with [`resolve`] and returns the shared copy of the result.
    pub(crate) fn resolve(&mut self, list: &[Acl], ids: &[Id]) -> Result<Arc<AclList>, ErrorCode> {
        if let Some(cached) = self.last_unchanged.as_ref().filter(|cached| ***cached == *list) {
            return Ok(cached.clone());
        }
        let resolved = resolve(list, ids)?;
        let is_unchanged = resolved == list;
        let shared = self.intern(resolved);
        if is_unchanged {
            self.last_unchanged = Some(shared.clone());
        }
        Ok(shared)
    }

    /// Returns the shared copy of `list`, adding it to the pool if necessary.
    pub(crate) fn intern(&mut self, list: AclList) -> Arc<AclList> {
        if let Some(last) = self.last.as_ref().filter(|last| ***last == list) {
            return last.clone();
        }
        let shared = self.get_or_insert(list);
        self.last = Some(shared.clone());
        shared
    }

    /// Adds an existing ACL to the pool. Use this method if znodes already hold references to
    /// `list`.
    pub(crate) fn register(&mut self, list: Arc<AclList>) {
        self.bytes += memory(&list);
        self.lists.insert(list);
    }

    /// Returns the shared copy of `list`, if the pool has one.
    pub(crate) fn get(&self, list: &AclList) -> Option<&Arc<AclList>> {
        self.lists.get(list)
    }

    /// Returns the ACLs that have a reference outside the pool.
    pub(crate) fn lists_in_use(&self) -> impl Iterator<Item = &Arc<AclList>> {
        self.lists.iter().filter(|list| {
            let caches = [&self.last, &self.last_unchanged].into_iter().flatten();
            Arc::strong_count(list) > 1 + caches.filter(|cached| Arc::ptr_eq(cached, list)).count()
        })
    }

    fn get_or_insert(&mut self, list: AclList) -> Arc<AclList> {
        if let Some(known) = self.lists.get(&list) {
            return known.clone();
        }
        if self.bytes >= self.sweep_at.max(MIN_SWEEP_BYTES) {
            self.lists.retain(|l| Arc::strong_count(l) > 1);
            self.bytes = self.lists.iter().map(|list| memory(list)).sum();
            self.sweep_at = self.bytes + self.bytes / 2;
        }
        let list = Arc::new(list);
        self.register(list.clone());
        list
    }
}

/// Estimates the memory of a shared ACL, in bytes.
pub(crate) fn memory(list: &[Acl]) -> usize {
    /// The memory that a list takes besides its entries.
    const LIST_BYTES: usize = 256;
    /// The memory that an entry takes besides its scheme and identity.
    const ENTRY_BYTES: usize = 128;
    let entries = list.iter().map(|acl| ENTRY_BYTES + acl.id.scheme.len() + acl.id.id.len());
    LIST_BYTES + entries.sum::<usize>()
}

/// Returns `true` if `list` is one of the few ACLs that only give permissions to everyone.
pub(crate) fn is_for_everyone(list: &[Acl]) -> bool {
    matches!(list, [acl] if acl.id.scheme == "world" && acl.perms & !Perms::ALL == 0)
}

/// Computes the `digest` identity for `user:password` credentials. The result has the form
/// `user:base64(sha1(user:password))`.
pub fn digest_id(user_password: &str) -> String {
    let user = user_password.split(':').next().unwrap_or("");
    let hash = STANDARD.encode(Sha1::digest(user_password.as_bytes()));
    format!("{user}:{hash}")
}

/// Returns `true` if `list` grants at least one of the `wanted` permissions to any of `ids`. Also
/// returns `true` if `list` is empty or the caller is the superuser.
pub fn allows(list: &[Acl], wanted: i32, ids: &[Id]) -> bool {
    if list.is_empty() || ids.iter().any(|id| id.scheme == SUPER_SCHEME) {
        return true;
    }
    list.iter().filter(|acl| acl.perms & wanted != 0).any(|acl| {
        (acl.id.scheme == "world" && acl.id.id == "anyone")
            || ids.iter().any(|id| id.scheme == acl.id.scheme && matches(id, &acl.id))
    })
}

fn matches(caller: &Id, entry: &Id) -> bool {
    match entry.scheme.as_str() {
        "ip" => ip_matches(&caller.id, &entry.id),
        "digest" | "x509" => caller.id == entry.id,
        // As in ZooKeeper, the SASL user named `super` matches every `sasl` entry.
        "sasl" => caller.id == entry.id || caller.id == "super",
        _ => false,
    }
}

/// Validates a client's ACL and converts it to its stored form. Duplicate entries are removed, and
/// each `auth` entry is replaced with the caller's authenticated identities.
///
/// # Errors
/// Returns `InvalidAcl` in any of these cases:
///
/// - The ACL is empty, or has more than 1,000 entries before or after expanding `auth`.
/// - An entry has an unknown scheme, or an identity that is invalid for its scheme.
/// - The ACL contains `auth` but the caller is not authenticated.
pub fn resolve(list: &[Acl], ids: &[Id]) -> Result<AclList, ErrorCode> {
    if list.len() > MAX_ENTRIES {
        return Err(ErrorCode::InvalidAcl);
    }
    let mut seen = HashSet::new();
    let mut resolved = AclList::new();
    for acl in list.iter().filter(|acl| list.len() == 1 || seen.insert(*acl)) {
        match acl.id.scheme.as_str() {
            "world" if acl.id.id == "anyone" => resolved.push(acl.clone()),
            "auth" => {
                let before = resolved.len();
                let own = authenticated(ids);
                resolved.extend(own.map(|id| Acl { perms: acl.perms, id: id.clone() }));
                if resolved.len() == before || resolved.len() > MAX_ENTRIES {
                    return Err(ErrorCode::InvalidAcl);
                }
            }
            "digest" if digest_is_valid(&acl.id.id) => resolved.push(acl.clone()),
            "ip" if ip_network(&acl.id.id).is_some() => resolved.push(acl.clone()),
            "x509" if principal::is_subject(&acl.id.id) => resolved.push(acl.clone()),
            "sasl" if principal::is_sasl_user(&acl.id.id) => resolved.push(acl.clone()),
            _ => return Err(ErrorCode::InvalidAcl),
        }
    }
    if resolved.is_empty() { Err(ErrorCode::InvalidAcl) } else { Ok(resolved) }
}

/// The ACL that a new znode inherits from its parent.
pub(crate) enum Inherited {
    /// Everyone may create children of the parent, so the znode keeps the ACL of its request. The
    /// parent's ACL could keep the clients of a shared recipe from deleting their own znodes.
    Nothing,
    /// The parent's ACL.
    Same,
    /// The parent's ACL, and the entries that let the creator use the znode.
    Extended(AclList),
}

/// Returns the ACL that a caller with the identities `ids` gives a child of a znode with the ACL
/// `parent`.
///
/// The result for given arguments must never change. The log stores the request and not its result,
/// so a replay, or a member of another release, would reach a different state.
///
/// # Errors
/// Returns `InvalidAcl` if the result would have more than 1,000 entries.
pub(crate) fn inherit(parent: &[Acl], ids: &[Id]) -> Result<Inherited, ErrorCode> {
    /// A creator never gains `ADMIN`, which would reveal the password hashes of the other entries.
    const USE: [i32; 4] = [Perms::CREATE, Perms::DELETE, Perms::READ, Perms::WRITE];

    if allows(parent, Perms::CREATE, &[]) {
        return Ok(Inherited::Nothing);
    }
    if USE.iter().all(|wanted| allows(parent, *wanted, ids)) {
        return Ok(Inherited::Same);
    }
    let own = authenticated(ids).map(|id| Acl { perms: USE.iter().sum(), id: id.clone() });
    let list: AclList = parent.iter().cloned().chain(own).collect();
    if list.len() > MAX_ENTRIES {
        return Err(ErrorCode::InvalidAcl);
    }
    Ok(Inherited::Extended(list))
}

fn authenticated(ids: &[Id]) -> impl Iterator<Item = &Id> {
    ids.iter().filter(|id| AUTHENTICATED_SCHEMES.contains(&id.scheme.as_str()))
}

/// Returns the ACL as `getACL` reports it. Password hashes are masked unless the caller has the
/// `ADMIN` permission.
pub(crate) fn visible(list: &[Acl], ids: &[Id]) -> AclList {
    let mut shown = list.to_vec();
    if !allows(list, Perms::ADMIN, ids) {
        for acl in shown.iter_mut().filter(|acl| acl.id.scheme == "digest") {
            let user = acl.id.id.split(':').next().unwrap_or("");
            acl.id.id = format!("{user}:x");
        }
    }
    shown
}

/// Returns `true` if `id` has exactly two colon-separated parts. Trailing empty parts are ignored,
/// to match Java's `String.split`.
fn digest_is_valid(id: &str) -> bool {
    let trimmed = id.trim_end_matches(':');
    !trimmed.is_empty() && trimmed.split(':').count() == 2
}

/// Parses `ADDRESS[/BITS]` into the address bytes and the prefix length.
fn ip_network(text: &str) -> Option<(Vec<u8>, usize)> {
    let (address, bits) = match text.split_once('/') {
        Some((address, bits)) => (address, Some(bits)),
        None => (text, None),
    };
    let bytes = ip_bytes(address)?;
    let all = bytes.len() * 8;
    let bits = match bits {
        Some(bits) => bits.parse().ok().filter(|b| *b <= all)?,
        None => all,
    };
    Some((bytes, bits))
}

fn ip_bytes(address: &str) -> Option<Vec<u8>> {
    match address.parse::<IpAddr>().ok()? {
        IpAddr::V4(v4) => Some(v4.octets().to_vec()),
        IpAddr::V6(v6) => Some(v6.octets().to_vec()),
    }
}

fn ip_matches(caller: &str, entry: &str) -> bool {
    let (Some(caller), Some((network, bits))) = (ip_bytes(caller), ip_network(entry)) else {
        return false;
    };
    caller.len() == network.len()
        && (0..bits).all(|bit| {
            let mask = 0x80 >> (bit % 8);
            caller[bit / 8] & mask == network[bit / 8] & mask
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl { perms, id: Id { scheme: scheme.into(), id: id.into() } }
    }

    fn id(scheme: &str, id: &str) -> Id {
        Id { scheme: scheme.into(), id: id.into() }
    }

    #[test]
    fn resolve_does_not_depend_on_earlier_calls() {
        let own = acl(31, "digest", "u:h");
        let auth = acl(31, "auth", "");
        let ids = [id("digest", "u:h")];
        let mut pool = AclPool::default();
        // Expanding `auth` makes the caller's identity appear twice.
        let twice = pool.resolve(&[auth, own.clone()], &ids).unwrap();
        assert_eq!(**twice, [own.clone(), own.clone()]);
        let once = std::slice::from_ref(&own);
        assert_eq!(pool.resolve(&twice, &ids).unwrap()[..], *once);
        assert_eq!(pool.resolve(once, &[]).unwrap()[..], *once);
        // Data imported from Apache ZooKeeper may contain schemes that Pinfold does not support.
        let unsupported = vec![acl(31, "kerberos", "u")];
        pool.intern(unsupported.clone());
        assert_eq!(pool.resolve(&unsupported, &ids), Err(ErrorCode::InvalidAcl));
        pool.intern(Vec::new());
        assert_eq!(pool.resolve(&[], &ids), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn digest_ids_match_zookeeper() {
        assert_eq!(digest_id("super:test"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
        assert!(digest_is_valid("u:h") && digest_is_valid("u:h:") && digest_is_valid(":h"));
        assert!(!digest_is_valid("u") && !digest_is_valid("u:") && !digest_is_valid("a:b:c"));
    }

    #[test]
    fn ip_entries_match_by_prefix() {
        let list = [acl(31, "ip", "10.1.0.0/16")];
        assert!(allows(&list, 1, &[id("ip", "10.1.2.3")]));
        assert!(!allows(&list, 1, &[id("ip", "10.2.2.3")]));
        assert!(!allows(&list, 1, &[id("ip", "::1")]));
        assert!(ip_network("1.2.3.4/33").is_none() && ip_network("1.2.3").is_none());
    }

    #[test]
    fn resolve_expands_auth_and_rejects_invalid_acls() {
        let me = id("digest", "me:hash");
        let list = resolve(&[acl(31, "auth", "")], &[id("ip", "127.0.0.1"), me.clone()]);
        assert_eq!(list, Ok(vec![Acl { perms: 31, id: me }]));
        let none = resolve(&[acl(31, "auth", "")], &[id("ip", "127.0.0.1")]);
        assert_eq!(none, Err(ErrorCode::InvalidAcl));
        assert_eq!(resolve(&[], &[]), Err(ErrorCode::InvalidAcl));
        assert_eq!(resolve(&[acl(1, "world", "me")], &[]), Err(ErrorCode::InvalidAcl));
        assert_eq!(resolve(&[acl(1, "sasl", "a@b@c")], &[]), Err(ErrorCode::InvalidAcl));
        assert_eq!(resolve(&[acl(1, "x509", "me")], &[]), Err(ErrorCode::InvalidAcl));
        assert_eq!(resolve(&[acl(1, "kerberos", "me")], &[]), Err(ErrorCode::InvalidAcl));
        let twice = resolve(&[acl(1, "world", "anyone"), acl(1, "world", "anyone")], &[]);
        assert_eq!(twice.map(|l| l.len()), Ok(1));
        let many: Vec<Acl> = (0..1001).map(|perms| acl(perms, "world", "anyone")).collect();
        assert_eq!(resolve(&many[1..], &[]).map(|l| l.len()), Ok(1000));
        assert_eq!(resolve(&many, &[]), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn certificates_and_sasl_users_match_by_name() {
        let list = [acl(1, "x509", "CN=a"), acl(2, "sasl", "bob")];
        assert!(allows(&list, 1, &[id("x509", "CN=a")]));
        assert!(!allows(&list, 1, &[id("x509", "CN=b"), id("sasl", "CN=a")]));
        assert!(allows(&list, 2, &[id("sasl", "bob")]) && allows(&list, 2, &[id("sasl", "super")]));
        assert!(!allows(&list, 2, &[id("sasl", "eve")]) && !allows(&list, 1, &[id("sasl", "bob")]));
        let mine = [id("ip", "::1"), id("x509", "CN=a"), id("sasl", "bob")];
        assert_eq!(resolve(&[acl(31, "auth", "")], &mine).map(|list| list.len()), Ok(2));
    }

    #[test]
    fn superuser_always_passes_and_others_need_permission() {
        let list = [acl(Perms::READ, "digest", "a:b")];
        assert!(allows(&list, Perms::WRITE, &[id(SUPER_SCHEME, "")]));
        assert!(!allows(&list, Perms::WRITE, &[id("digest", "a:b")]));
        assert!(allows(&list, Perms::READ | Perms::ADMIN, &[id("digest", "a:b")]));
        assert_eq!(visible(&list, &[])[0].id.id, "a:x");
    }
}
