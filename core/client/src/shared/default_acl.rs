//! Validates [`Options::default_acl`] and applies it to requests.

use std::sync::LazyLock;

use pinfold_proto::{Acl, ErrorCode, Perms};

use crate::{Error, ErrorKind, MultiOp, Options, Request};

/// Rejects a default ACL that no server accepts, or that would lock every client out.
pub(super) fn validate(acl: &[Acl]) -> Result<(), Error> {
    let invalid = |reason: String| {
        Err(Error::new(ErrorKind::InvalidArgument, format!("invalid default_acl: {reason}")))
    };
    if acl.is_empty() {
        return invalid("it is empty; add an entry, or omit the option for an open ACL".to_owned());
    }
    for (index, Acl { perms, id }) in acl.iter().enumerate() {
        if !(0..=Perms::ALL).contains(perms) {
            return invalid(format!("entry {index} has the permissions {perms}; use 0 to 31"));
        }
        // The message omits the ID, which is probably `user:password`.
        if id.scheme == "digest" && !is_digest_id(&id.id) {
            return invalid(format!(
                "the digest ID of entry {index} must be USER:HASH, where HASH is the Base64 of \
                 the digest of USER:PASSWORD; use the scheme \"auth\" for this client's own \
                 identity"
            ));
        }
    }
    if acl.iter().all(|entry| entry.perms == 0) {
        return invalid("no entry grants a permission".to_owned());
    }
    Ok(())
}

/// Returns `true` if `id` is a user name followed by the Base64 of a hash of at least 128 bits.
fn is_digest_id(id: &str) -> bool {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    id.split_once(':').is_some_and(|(_, hash)| hash.len() >= 24 && hash.bytes().all(is_base64))
}

/// Replaces [`Acl::client_default`] in `request` with `default`. If `inherits` is set, a create
/// keeps the placeholder, and is then sent with the mark that lets the server choose its ACL.
pub(crate) fn apply(request: &mut Request, default: &[Acl], inherits: bool) {
    let replace = |acl: &mut Vec<Acl>| {
        if Acl::is_client_default(acl) {
            default.clone_into(acl);
        }
    };
    match request {
        Request::SetAcl { acl, .. } => replace(acl),
        _ if inherits => {}
        Request::Create { acl, .. } => replace(acl),
        Request::Multi { ops } => {
            for op in ops {
                if let MultiOp::Create { acl, .. } = op {
                    replace(acl);
                }
            }
        }
        _ => {}
    }
}

/// Returns the ACL that is sent for a create with `acl`, and whether the create is marked.
pub(crate) fn on_the_wire(acl: &[Acl]) -> (&[Acl], bool) {
    static OPEN: LazyLock<Vec<Acl>> = LazyLock::new(Acl::open_unsafe);
    if Acl::is_client_default(acl) { (&OPEN, true) } else { (acl, false) }
}

/// Adds the likely cause to an `INVALID_ACL` error, because the caller of a recipe passed no ACL.
pub(super) fn explain(error: Error, options: &Options, has_credentials: bool) -> Error {
    if !error.is(ErrorCode::InvalidAcl) || options.default_acl == Acl::open_unsafe() {
        return error;
    }
    let has_certificate = options.tls.as_ref().is_some_and(|tls| tls.cert_file.is_some());
    let is_anonymous = !has_credentials && !has_certificate && options.sasl.is_none();
    let needs_identity = options.default_acl.iter().any(|entry| entry.id.scheme == "auth");
    let hint = if needs_identity && is_anonymous {
        "default_acl uses the scheme \"auth\", but this client has no identity; give it \
         digest or SASL credentials, or a TLS certificate"
    } else if needs_identity && has_certificate {
        "if the call passed no ACL, check the schemes and IDs in default_acl; the scheme \
         \"auth\" needs an identity, and a certificate without a subject has none"
    } else {
        "if the call passed no ACL, check the schemes and IDs in default_acl"
    };
    error.with_hint(hint)
}
