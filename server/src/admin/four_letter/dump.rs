//! The `dump` word, which lists sessions, ephemeral znodes and connections with their expiry times.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use pinfold_state::StateMachine;
use tokio::sync::oneshot;

use super::clients;
use crate::environment::date;
use crate::message::Message;
use crate::shared::Shared;

/// Returns the ID and expiry time of each open session. The expiry time assumes that the client
/// stays idle.
pub(in crate::admin) async fn sessions(shared: &Shared) -> Vec<(i64, i64)> {
    let (reply_tx, reply_rx) = oneshot::channel();
    let _ = shared.pipeline().send(Message::Sessions(reply_tx));
    reply_rx.await.unwrap_or_default()
}

/// Returns the end of the interval that contains `expires_ms`.
pub(in crate::admin) fn interval_end_ms(expires_ms: i64, interval_ms: i64) -> i64 {
    (expires_ms.div_euclid(interval_ms) + 1).saturating_mul(interval_ms)
}

pub(super) async fn dump(shared: &Shared) -> String {
    let sessions = sessions(shared).await;
    let expiry = ExpiryFormatter::new(shared);
    let mut text = String::from("SessionTracker dump:\nSession ");
    let expiries = sessions.into_iter().map(|(id, expires_ms)| (expires_ms, format!("{id:#x}")));
    expiry.write_sets(&mut text, expiries);
    ephemerals(&mut text, &shared.state());
    text.push_str("Connections dump:\nConnections ");
    let expiries = shared.connections.all().into_iter().map(|connection| {
        let expires_ms = match connection.session() {
            Some(attached) => attached.activity.expires_ms(),
            None => {
                let age_ms = expiry.unix_ms - connection.traffic.established_ms;
                let timeout = shared.config.limits.sessionless_timeout;
                expiry.now_ms - age_ms + timeout.as_millis() as i64
            }
        };
        let peer = clients::address(connection.peer);
        let session = connection.session_id();
        (expires_ms, format!("ip: {peer} sessionId: {session:#x}"))
    });
    expiry.write_sets(&mut text, expiries);
    text
}

fn ephemerals(text: &mut String, state: &StateMachine) {
    let owners: Vec<i64> = state.ephemeral_owners().map(|(id, _)| id).collect();
    let _ = writeln!(text, "ephemeral nodes dump:\nSessions with Ephemerals ({}):", owners.len());
    for id in owners {
        let _ = writeln!(text, "{id:#x}:");
        for path in state.ephemerals(id, "") {
            let _ = writeln!(text, "\t{path}");
        }
    }
}

/// Converts times on the server's monotonic clock to dates.
struct ExpiryFormatter {
    now_ms: i64,
    unix_ms: i64,
    interval_ms: i64,
}

impl ExpiryFormatter {
    fn new(shared: &Shared) -> ExpiryFormatter {
        ExpiryFormatter {
            now_ms: shared.clock.now_ms(),
            unix_ms: shared.environment.wall_ms(),
            interval_ms: i64::from(shared.config.tick_time_ms).max(1),
        }
    }

    /// Writes the items grouped by expiry interval. The heading of each group is the time at which
    /// its interval ends.
    fn write_sets(&self, text: &mut String, items: impl Iterator<Item = (i64, String)>) {
        let mut sets: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        let mut count = 0;
        for (expires_ms, item) in items {
            let end = interval_end_ms(expires_ms, self.interval_ms);
            sets.entry(end).or_default().push(item);
            count += 1;
        }
        let _ = writeln!(text, "Sets ({})/({count}):", sets.len());
        for (expires_ms, mut set) in sets {
            set.sort_unstable();
            let date = date::format_java(self.unix_ms.saturating_add(expires_ms - self.now_ms));
            let _ = writeln!(text, "{} expire at {date}:", set.len());
            for item in &set {
                let _ = writeln!(text, "\t{item}");
            }
        }
    }
}
