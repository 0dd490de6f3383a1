//! Starts the servers of a sample and records what they report about their configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use pinfold_proto::OpCode;
use pinfold_testkit::wire::{self, Connection, ConnectionError, Session};
use pinfold_testkit::{ServerProcess, tls};

use super::admission::{admitted_clients, listening_ports};
use super::instance::Instance;
use super::sample::Sample;
use super::stores::Stores;

/// The time within which all servers of a sample must start serving.
const START_TIMEOUT: Duration = Duration::from_secs(40);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// For these four-letter words, we only compare whether the servers allow them. The output is
/// ignored.
const WORDS: &[&str] = &["cons", "dirs", "dump", "envi", "isro", "mntr", "stat", "wchs"];

pub(crate) enum ServerProgram {
    /// The path of the `pinfold` binary.
    Pinfold(PathBuf),
    /// The directory that contains Apache ZooKeeper's jars.
    ZooKeeper(PathBuf),
}

/// Maps an item and a server ID to the observed value. If an item describes the whole ensemble, its
/// server ID is 0.
pub(crate) type Observations = BTreeMap<(String, u64), String>;

/// Starts all servers of a sample, queries them and kills them.
///
/// # Errors
/// Returns an error if a process cannot be spawned. If a server rejects its configuration, that is
/// recorded under the item `starts` instead.
pub(crate) fn probe(
    program: &ServerProgram,
    sample: &Sample,
    instances: &[Instance],
    stores: &Stores,
) -> Result<Observations> {
    let spawn = |flags: &[String]| {
        instances.iter().map(|instance| program.spawn(instance, flags)).collect::<Result<Vec<_>>>()
    };
    let mut processes = spawn(&[])?;
    let mut started = wait_until_serving(&mut processes, instances, stores);
    if let Some(flags) = sample.restart_flags.as_ref().filter(|_| started.is_ok()) {
        for (process, instance) in processes.iter_mut().zip(instances) {
            process.wait_until(|_| instance.awaits_rewrite().is_ok_and(|awaits| !awaits))?;
        }
        processes.clear();
        instances.iter().try_for_each(Instance::regenerate_config)?;
        processes = spawn(flags)?;
        started = wait_until_serving(&mut processes, instances, stores);
    }

    let mut observations = Observations::new();
    let mut record = |item: &str, id: u64, value: &str| {
        observations.insert((item.to_owned(), id), value.to_owned());
    };
    if let Err(error) = started {
        record("starts", 0, &format!("no: {error}"));
        return Ok(observations);
    }
    record("starts", 0, "yes");

    if let ServerProgram::ZooKeeper(_) = program {
        // A standalone ZooKeeper serves its plaintext port before it opens its secure port.
        let servers = processes.iter_mut().zip(instances);
        for (process, instance) in servers.filter(|(_, it)| it.secure_address.is_some()) {
            let is_open = || !ask(instance, stores, "conf").contains("secureClientPort=-1");
            process.wait_until(|_| is_open())?;
        }
    }

    let reachable = Vec::from_iter(instances.iter().filter(|instance| instance.has_client_port()));
    query_settings(&reachable, stores, &mut record);
    if sample.admitted.is_some() {
        for (process, instance) in processes.iter().zip(instances) {
            record("admits", instance.id, &admitted_clients(instance, stores));
            let mut ports = listening_ports(process.id())?;
            ports.retain(|port| !instance.ports.contains(port));
            record("other ports", instance.id, &format!("{ports:?}"));
        }
    }
    if let ServerProgram::Pinfold(_) = program {
        let is_logged = |text: &str| processes.iter().any(|process| process.log().contains(text));
        for text in sample.logged.iter().filter(|text| !is_logged(text)) {
            record(&format!("logs {text}"), 0, "missing");
        }
    }
    Ok(observations)
}

/// Records the replies of the servers to four-letter words, and to a client that creates a znode.
fn query_settings(
    instances: &[&Instance],
    stores: &Stores,
    record: &mut impl FnMut(&str, u64, &str),
) {
    let mut modes = Vec::new();
    for instance in instances {
        for line in ask(instance, stores, "srvr").lines() {
            match line.split_once(": ").unwrap_or((line, "")) {
                ("Mode", mode) => modes.push(mode.to_owned()),
                ("Node count", count) => record("srvr Node count", instance.id, count),
                // Ignore this line. Only the leader prints it, and the leader varies from run to
                // run.
                ("Proposal sizes last/min/max", _) => {}
                (key, _) => record(format!("srvr {key}").trim_end(), instance.id, "present"),
            }
        }
    }
    modes.sort();
    record("srvr Mode", 0, &modes.join(", "));

    for instance in instances {
        for line in ask(instance, stores, "conf").lines() {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            let value = normalize_setting(instance, key, value);
            record(format!("conf {key}").trim_end(), instance.id, &value);
        }
        record("ruok", instance.id, &ask(instance, stores, "ruok"));
        for word in WORDS {
            let is_denied = ask(instance, stores, word).contains("not in the whitelist");
            record(word, instance.id, if is_denied { "denied" } else { "allowed" });
        }
        let created = try_create(instance, stores).unwrap_or_else(|error| error.to_string());
        record("create", instance.id, &created);
    }
}

/// Removes the parts of a `conf` value that may differ between equivalent servers.
fn normalize_setting(instance: &Instance, key: &str, value: &str) -> String {
    let value = match key {
        // The size of a directory changes while the server runs.
        "dataDirSize" | "dataLogSize" => "a size",
        // Each server chooses its own subdirectory of the configured directory.
        "dataDir" | "dataLogDir" => value.rsplit_once('/').map_or(value, |(parent, _)| parent),
        _ => value,
    };
    // Java keeps `.` components in paths.
    let value = instance.restore_original(value).replace("/./", "/");
    if !value.contains('|') {
        return value;
    }
    // ZooKeeper lists the addresses of a multi-address server in arbitrary order.
    let parts = value.split(['|', ';']).map(|part| part.trim_end_matches(":participant"));
    Vec::from_iter(parts.collect::<BTreeSet<_>>()).join("|")
}

/// Connects to the plaintext port, or with a trusted certificate if the server only accepts TLS.
fn connect(instance: &Instance, stores: &Stores) -> Result<Connection, ConnectionError> {
    match (&instance.address, &instance.secure_address) {
        (Some(address), _) => Connection::open(address, REPLY_TIMEOUT),
        (None, Some(address)) => {
            tls::connect(address, &stores.server_certificate, Some(&stores.company), REPLY_TIMEOUT)
        }
        (None, None) => Err(ConnectionError::Broken("the server has no client port".to_owned())),
    }
}

/// Returns the reply to a four-letter word, or the text of the connection error.
fn ask(instance: &Instance, stores: &Stores, word: &str) -> String {
    let reply = connect(instance, stores).and_then(|mut connection| {
        connection.send(word.as_bytes())?;
        connection.rest()
    });
    reply.map_or_else(|error| error.to_string(), |reply| String::from_utf8_lossy(&reply).into())
}

/// Opens a session without a password and tries to create a znode. Returns a description of the
/// result and of the minimum session timeout that the server grants.
fn try_create(instance: &Instance, stores: &Stores) -> Result<String, ConnectionError> {
    let mut session = Session::over(connect(instance, stores)?, &wire::handshake(1))?;
    let path = format!("/sample-{}", instance.id);
    let reply = session.call(OpCode::Create, &wire::create(&path, "", 0))?;
    let code = reply.code().map_or(reply.err.to_string(), |code| format!("{code:?}"));
    Ok(format!("{code}, session of {} ms", session.granted.timeout_ms))
}

/// Waits until every server is serving under the same leader, or listens for its peers if it has no
/// client port. If a server exits, the error is the last line of its log.
fn wait_until_serving(
    processes: &mut [ServerProcess],
    instances: &[Instance],
    stores: &Stores,
) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        // ZooKeeper holds a second election if the first leader's `server.N` lines differ from
        // those of the others. The first leader still reports its role for a moment afterwards.
        let replies: Vec<String> =
            instances.iter().map(|instance| ask(instance, stores, "srvr")).collect();
        let count = |text: &str| replies.iter().filter(|reply| reply.contains(text)).count();
        let (serving, leaders) = (count("\nMode: "), count("\nMode: leader"));
        let listens = |process: &ServerProcess| {
            listening_ports(process.id()).is_ok_and(|ports| !ports.is_empty())
        };
        let servers = processes.iter().zip(instances);
        let portless = servers.filter(|(process, it)| !it.has_client_port() && listens(process));
        if serving + portless.count() == instances.len() && leaders <= 1 {
            return Ok(());
        }

        for (process, instance) in processes.iter_mut().zip(instances) {
            if process.try_wait()?.is_some() {
                let log = process.log();
                let last_line = log.lines().rfind(|line| !line.trim().is_empty());
                bail!(instance.restore_original(last_line.unwrap_or_default()));
            }
        }
        if Instant::now() > deadline {
            bail!("after {START_TIMEOUT:?}, {serving} servers are serving and {leaders} lead");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl ServerProgram {
    fn spawn(&self, instance: &Instance, more_flags: &[String]) -> Result<ServerProcess> {
        const NO_ADMIN_SERVER: &str = "-Dzookeeper.admin.enableServer=false";
        let jvm_flags = [&instance.jvm_flags, more_flags].concat();
        let mut command;
        match self {
            ServerProgram::Pinfold(binary) => {
                command = Command::new(binary);
                let flags = format!("{NO_ADMIN_SERVER} {}", jvm_flags.join(" "));
                command.env("SERVER_JVMFLAGS", flags).args(["serve", "--config"]);
            }
            ServerProgram::ZooKeeper(jars) => {
                // Our version of the Prometheus provider has no HTTPS, and would listen on port
                // 7000 instead. A sample's own `httpPort` overrides this line.
                let config = fs::read_to_string(instance.config_path())?;
                fs::write(instance.config_path(), format!("metricsProvider.httpPort=0\n{config}"))?;

                command = pinfold_testkit::process::java();
                command.args(["-Xmx256m", "-cp"]).arg(jars.join("*"));
                // Java reaches a peer at 0.0.0.0 under this machine's name, which the generated
                // certificate lacks.
                command.arg("-Dzookeeper.ssl.quorum.hostnameVerification=false");
                command.arg(NO_ADMIN_SERVER).args(jvm_flags);
                command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
            }
        }
        command.arg(instance.config_path()).current_dir(&instance.dir);
        let address = instance.address.as_deref().unwrap_or_default();
        ServerProcess::spawn(&mut command, address, &instance.dir.join("server.log"))
    }
}
