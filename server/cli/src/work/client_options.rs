//! Combines the client options of the application with those of the command line.

use pinfold_client::settings::{Settings, TlsSettings};
use pinfold_client::{ClientBuilder, Options};

use super::arguments::GivenOptions;
use crate::commands::Failure;

/// Overrides `options` with those of the application, except for the options that were `given` on
/// the command line.
pub(super) fn combine(
    options: Options,
    mut app: Settings,
    given: &GivenOptions,
) -> Result<ClientBuilder, Failure> {
    // These options only concern the application's own client.
    app.read_only = None;
    app.renew_session = None;
    app.in_flight_limit = None;
    app.unread_event_limit = None;
    if given.contains("tls") {
        app.tls = TlsSettings::default();
    }
    app.session_timeout_ms.take_if(|_| given.contains("session_timeout"));
    app.connect_timeout_ms.take_if(|_| given.contains("connect_timeout"));
    app.max_request_bytes.take_if(|_| given.contains("max_request"));
    app.auth.take_if(|auth| auth.is_empty() || given.contains("auth"));
    app.default_acl.take_if(|_| given.contains("default_acl"));
    app.sasl_user.take_if(|_| given.contains("sasl"));
    app.sasl_password = app.sasl_user.is_some().then(|| app.sasl_password.unwrap_or_default());
    app.apply(options).map_err(|reason| Failure::System(format!("invalid App option: {reason}")))
}
