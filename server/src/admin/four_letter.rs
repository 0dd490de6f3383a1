//! Four-letter words, the commands that operators and monitoring tools send to the client port.
//!
//! The output matches ZooKeeper 3.9 because existing tools parse it.

pub(super) mod clients;
pub(super) mod dump;
pub(super) mod watches;

use std::fmt::Write as _;
use std::path::{PathBuf, absolute};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use super::metrics::{self, Scalar};
use super::process;
use crate::config::Config;
use crate::environment::date;
use crate::message::Message;
use crate::shared::Shared;

/// The version reported to monitoring tools: the compatible ZooKeeper release, followed by the
/// Pinfold version.
const VERSION: &str = concat!("3.9.5-pinfold-", env!("CARGO_PKG_VERSION"));
/// The date of the sources, in seconds since the Unix epoch. See `build.rs`.
const DATE: &str = env!("PINFOLD_DATE");

/// The response to most words while the server is not serving clients.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The mode reported by a server that only serves reads.
pub(super) const READ_ONLY: &str = "read-only";

const TELNET_CLOSE: &str = "telnet close";

const WORDS: [&str; 19] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hand", "hash", "isro", "mntr", "ruok",
    "srst", "srvr", "stat", "stmk", "wchc", "wchp", "wchs",
];

/// A known four-letter word, which is not necessarily on the whitelist.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Word(&'static str);

impl Word {
    /// Parses the first four bytes of a connection as a four-letter word. Returns `None` if the
    /// word is unknown. The caller should then treat the bytes as the length of a frame.
    pub(crate) fn parse(bytes: [u8; 4]) -> Option<Word> {
        // Telnet sends this sequence to close a connection.
        if bytes == [0xff, 0xf4, 0xff, 0xfd] {
            return Some(Word(TELNET_CLOSE));
        }
        WORDS.into_iter().find(|word| word.as_bytes() == bytes).map(Word)
    }

    /// Returns the number of argument bytes that follow the word.
    pub(crate) fn argument_length(self, config: &Config) -> usize {
        match self.0 {
            "stmk" if self.is_allowed(config) => 8,
            _ => 0,
        }
    }

    fn is_allowed(self, config: &Config) -> bool {
        // Clients use `isro` to search for a writable server. Like ZooKeeper, we always allow this
        // word if read-only mode is enabled.
        let is_read_write_probe = self.0 == "isro" && config.read_only;
        is_read_write_probe || config.allows_word(self.0)
    }

    /// Executes the word and returns its output. If the word is not on the whitelist, this method
    /// returns an error text. `argument` is `None` if the client did not send the complete
    /// argument.
    pub(crate) async fn execute(self, shared: &Shared, argument: Option<&[u8]>) -> String {
        tracing::debug!(word = self.0, "received a four-letter word");
        if !self.is_allowed(&shared.config) {
            return format!("{} is not executed because it is not in the whitelist.\n", self.0);
        }
        let Some(mode) = shared.mode() else { return self.execute_stateless(shared, argument) };
        match self.0 {
            "conf" => configuration(shared),
            "cons" => clients::connections(&shared.connections),
            "crst" => {
                for client in &shared.connections.all() {
                    client.traffic.reset();
                }
                "Connection stats reset.\n".to_owned()
            }
            "dirs" => directory_sizes(&shared.config),
            "dump" => dump::dump(shared).await,
            "hand" => hand_over(shared.pipeline()).await,
            "hash" => digest(shared),
            "isro" => if mode == READ_ONLY { "ro" } else { "rw" }.to_owned(),
            "mntr" => monitor(shared, mode),
            "srst" => {
                shared.statistics.reset();
                "Server stats reset.\n".to_owned()
            }
            "srvr" => format!("{}{}", heading(mode), server_stats(shared, mode)),
            "stat" => {
                let clients = clients::clients(&shared.connections);
                format!("{}{clients}\n{}", heading(mode), server_stats(shared, mode))
            }
            "wchc" => watches::by_connection(&shared.connections),
            "wchp" => watches::by_path(&shared.connections),
            "wchs" => watches::summary(&shared.connections),
            _ => self.execute_stateless(shared, argument),
        }
    }

    /// Executes a four-letter word without reading the replicated state. The server uses this
    /// method while it is recovering or has no leader.
    fn execute_stateless(self, shared: &Shared, argument: Option<&[u8]>) -> String {
        match self.0 {
            "envi" => process::environment(),
            "gtmk" => shared.trace_mask.load(Relaxed).to_string(),
            "isro" => "null".to_owned(),
            "ruok" => "imok".to_owned(),
            "stmk" => set_trace_mask(&shared.trace_mask, argument),
            TELNET_CLOSE => String::new(),
            _ => NOT_SERVING.to_owned(),
        }
    }
}

/// Returns the version string, including the build date that monitoring tools expect.
pub(super) fn version() -> String {
    format!("{VERSION}, built on {}", date::format_minutes(DATE.parse().unwrap_or_default()))
}

fn heading(mode: &str) -> String {
    let read_only = match mode {
        READ_ONLY => "READ-ONLY mode; serving only read-only clients\n",
        _ => "",
    };
    format!("Zookeeper version: {}\n{read_only}", version())
}

fn server_stats(shared: &Shared, mode: &str) -> String {
    let statistics = &shared.statistics;
    let proposals = match mode {
        "leader" => {
            let [last, min, max] = statistics.proposal_sizes();
            format!("Proposal sizes last/min/max: {last}/{min}/{max}\n")
        }
        _ => String::new(),
    };
    let latency = &statistics.latency;
    let (zxid, nodes) = {
        let state = shared.state();
        (state.last_zxid(), state.node_count())
    };
    format!(
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\nConnections: {}\n\
         Outstanding: {}\nZxid: {zxid:#x}\nMode: {mode}\nNode count: {nodes}\n{proposals}",
        latency.min(),
        decimal(latency.average()),
        latency.max(),
        statistics.received.get(),
        statistics.sent.get(),
        shared.connections.count(),
        statistics.outstanding(),
    )
}

/// Formats the output of `mntr`, which has one tab-separated name and value per line.
fn monitor(shared: &Shared, mode: &str) -> String {
    let mut text = String::new();
    for (name, value) in metrics::all(shared, mode).iter().flat_map(metrics::Metric::scalars) {
        // Writing to a `String` never fails.
        let _ = match value {
            Scalar::Text(value) => writeln!(text, "zk_{name}\t{value}"),
            Scalar::Integer(value) => writeln!(text, "zk_{name}\t{value}"),
            Scalar::Decimal(value) => writeln!(text, "zk_{name}\t{}", decimal(value)),
        };
    }
    text
}

/// Formats the additional lines that `conf` prints on a member of an ensemble.
fn membership(shared: &Shared) -> String {
    let config = &shared.config;
    let members = shared.listed();
    let own = members.members.get(&shared.id);
    let (election, peer, observer) = own.map_or((0, 0, false), |member| {
        (member.election_port, member.peer_port, member.is_observer)
    });
    format!(
        "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={election}\nquorumPort={peer}\n\
         peerType={}\nmembership: \n{members}",
        config.init_limit,
        config.sync_limit,
        u8::from(observer),
    )
}

fn configuration(shared: &Shared) -> String {
    let config = &shared.config;
    let (min, max) = config.session_timeouts_ms();
    let secure = port(config.tls.listen.as_deref().unwrap_or(""));
    let port = port(&config.listen);
    let [snapshots, log] = data_directories(config);
    let (id, membership) =
        if config.is_distributed() { (shared.id, membership(shared)) } else { (0, String::new()) };
    format!(
        "clientPort={port}\nsecureClientPort={secure}\ndataDir={}\ndataDirSize={}\ndataLogDir={}\n\
         dataLogSize={}\ntickTime={}\nmaxClientCnxns={}\nminSessionTimeout={min}\n\
         maxSessionTimeout={max}\nclientPortListenBacklog=-1\nserverId={id}\n{membership}",
        snapshots.display(),
        process::directory_size(&snapshots),
        log.display(),
        process::directory_size(&log),
        config.tick_time_ms,
        config.limits.connections_per_address,
    )
}

/// Returns the port of a `host:port` address, or -1 if the address is empty.
pub(super) fn port(address: &str) -> i32 {
    address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(-1)
}

/// Returns the absolute paths of the snapshot directory and the log directory.
pub(super) fn data_directories(config: &Config) -> [PathBuf; 2] {
    let directories = [config.data_dir.join("snapshots"), config.log_segment_dir()];
    directories.map(|path| absolute(&path).unwrap_or(path))
}

fn directory_sizes(config: &Config) -> String {
    let [snapshots, log] = data_directories(config).map(|dir| process::directory_size(&dir));
    format!("datadir_size: {snapshots}\nlogdir_size: {log}\n")
}

/// Computes the current digest of the tree. Note that ZooKeeper behaves differently. It records a
/// digest at every 128th zxid and reports those recorded digests.
fn digest(shared: &Shared) -> String {
    let (zxid, image) = {
        let state = shared.state();
        (state.last_zxid(), state.snapshot())
    };
    format!("{zxid:x}: {}\n", image.zookeeper_digest())
}

/// Transfers leadership to another server. The `hand` word is a Pinfold extension.
async fn hand_over(pipeline: UnboundedSender<Message>) -> String {
    let (reply_tx, reply_rx) = oneshot::channel();
    let _ = pipeline.send(Message::HandOver(reply_tx));
    match reply_rx.await {
        Ok(outcome) => format!("{outcome}\n"),
        Err(_) => NOT_SERVING.to_owned(),
    }
}

fn set_trace_mask(current: &AtomicI64, argument: Option<&[u8]>) -> String {
    let Some(mask) = argument.and_then(|bytes| bytes.first_chunk()) else { return String::new() };
    let mask = i64::from_be_bytes(*mask);
    current.store(mask, Relaxed);
    mask.to_string()
}

/// Formats a value with at most four decimal places, and always with a decimal point.
///
/// Java uses exponent notation for very small and very large values. Most monitoring tools stop
/// parsing at the exponent, so they would read `8.0E-4` as 8 ms instead of 0.8 us.
fn decimal(value: f64) -> String {
    format!("{:?}", (value * 10_000.0).round() / 10_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_formatted_without_an_exponent() {
        let cases = [
            (0.0, "0.0"),
            (0.00004, "0.0"),
            (0.0001, "0.0001"),
            (0.0008, "0.0008"),
            (1.0 / 3.0, "0.3333"),
            (5.57142, "5.5714"),
            (2.0, "2.0"),
            (12_500_000.0, "12500000.0"),
        ];
        for (value, text) in cases {
            assert_eq!(decimal(value), text);
        }
    }
}
