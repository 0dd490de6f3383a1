//! Commands that inspect or change the ensemble: `members`, `leader`, `top`, `reconfig` and
//! `hand-over`.

mod check;
mod hand_over;
mod servers;
mod top;

use clap::{Args, Subcommand};
pub(crate) use hand_over::{HandOver, hand_over};
use pinfold_client::Client;
use pinfold_proto::ErrorCode;
use pinfold_proto::internal::has_secure_address;
use pinfold_proto::records::ReconfigRequest;
use pinfold_recipes::{ElectionLayout, LeaderElection};
use serde_json::{Value, json};
pub(super) use servers::ServerList;

use super::Failure;
use super::session::{Session, add_path_context, parse_path};
use super::text::{self, write_stdout};

/// Commands that act on the ensemble as a whole.
#[derive(Debug, Subcommand)]
pub(crate) enum EnsembleCommand {
    /// Lists the servers of the ensemble and their current roles.
    Members(Members),
    /// Prints the leader of the ensemble or of an election.
    Leader(Leader),
    /// Changes the ensemble's membership, like zkCli's reconfig, and prints the new configuration.
    ///
    /// The servers must run with `reconfigEnabled=true`, and the client needs permission to write
    /// /zookeeper/config (see --auth).
    Reconfig(Reconfig),
    /// Shows the load on each server and refreshes it periodically.
    Top(top::Top),
}

/// Arguments of `members`.
#[derive(Debug, Args)]
pub(crate) struct Members {
    /// Fails unless one more voter can be stopped safely: the ensemble has a leader, and more
    /// voters than a bare majority have the latest write.
    #[arg(long)]
    check: bool,
    /// Prints JSON, one object per server.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

/// Arguments of `leader`.
#[derive(Debug, Args)]
pub(crate) struct Leader {
    /// Selects a Pinfold, Curator or kazoo election by its path [default: the ensemble's leader].
    path: Option<String>,
    /// Prints the leader as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

/// Arguments of `reconfig`.
#[derive(Debug, Args)]
pub(crate) struct Reconfig {
    /// Adds a server, such as 4=zoo4:2888:3888;2181. May be repeated.
    #[arg(long, value_name = "N=ADDRESS", value_delimiter = ',')]
    add: Vec<String>,
    /// Removes the servers with these IDs.
    #[arg(long, value_name = "N", value_delimiter = ',')]
    remove: Vec<u64>,
    /// Replaces the entire membership with these servers.
    #[arg(long, value_name = "N=ADDRESS", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["add", "remove"])]
    members: Vec<String>,
    /// Applies the change only if the configuration has this version, as shown in
    /// /zookeeper/config.
    #[arg(short = 'v', value_name = "VERSION")]
    expected: Option<String>,
    /// Prints the new configuration as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

pub(crate) async fn ensemble(command: &EnsembleCommand) -> Result<u8, Failure> {
    match command {
        EnsembleCommand::Members(arguments) => members(arguments).await,
        EnsembleCommand::Leader(arguments) => leader(arguments).await,
        EnsembleCommand::Reconfig(arguments) => reconfig(arguments).await,
        EnsembleCommand::Top(arguments) => top::top(arguments).await,
    }
}

async fn members(arguments: &Members) -> Result<u8, Failure> {
    let work = async |client: &Client| {
        let mut list = ServerList::find(client).await?;
        list.servers.retain(|server| server.id().is_some());
        if list.servers.is_empty() {
            crate::print_error("the server is standalone and has no ensemble members");
        }
        let checked = if arguments.check { check::check(&mut list).await } else { Ok(()) };
        list.report_unlocated();
        let mut output = String::new();
        for (server, mode) in list.servers.iter().zip(list.modes().await) {
            output += &if arguments.json {
                let mut object = server.to_json();
                object["mode"] = json!(mode);
                format!("{object}\n")
            } else {
                let mode = mode.as_deref().unwrap_or("?");
                format!("{}  {mode:10} {}\n", server.name(), server.description())
            };
        }
        write_stdout(&output)?;
        checked.map(|()| 0)
    };
    arguments.session.run(work).await
}

async fn leader(arguments: &Leader) -> Result<u8, Failure> {
    let Leader { path, json, session } = arguments;
    let path = path
        .as_deref()
        .map(|raw_path| Ok::<_, Failure>((raw_path, parse_path(raw_path)?)))
        .transpose()?;
    let work = async |client: &Client| {
        let Some((raw_path, path)) = path else { return ensemble_leader(client, *json).await };
        match election_leader(client, path).await {
            Ok(Some(output)) if *json => write_stdout(&format!("{output}\n")).map(|_| 0),
            Ok(Some(output)) => {
                let field = |name| text::line(output[name].as_str().unwrap_or_default());
                let line = format!("{}  {}\n", field("data"), field("candidate"));
                write_stdout(&line).map(|_| 0)
            }
            Ok(None) => {
                crate::print_error(format_args!("{raw_path}: the election has no leader"));
                Ok(1)
            }
            Err(failure) => Err(add_path_context(client, raw_path, failure).await),
        }
    };
    session.run(work).await
}

async fn ensemble_leader(client: &Client, json: bool) -> Result<u8, Failure> {
    let list = ServerList::find(client).await?;
    let modes = list.modes().await;
    let is_leader = |mode: &Option<String>| {
        mode.as_deref().is_some_and(|mode| ["leader", "standalone"].contains(&mode))
    };
    let Some(index) = modes.iter().position(is_leader) else {
        crate::print_error("no server reports that it is the leader");
        list.report_unlocated();
        return Ok(1);
    };
    let server = &list.servers[index];
    let output = if json {
        server.to_json().to_string()
    } else {
        format!("{}  {}", server.name(), server.description())
    };
    write_stdout(&format!("{output}\n")).map(|_| 0)
}

/// Returns the leader of the election at `path`, trying each supported znode layout in turn.
async fn election_leader(client: &Client, path: &str) -> Result<Option<Value>, Failure> {
    for layout in [
        ElectionLayout::Pinfold,
        ElectionLayout::CuratorLatch,
        ElectionLayout::CuratorSelector,
        ElectionLayout::Kazoo,
    ] {
        let election = LeaderElection::new(client.clone(), path).with_layout(layout);
        if let Some(leader) = election.leader().await? {
            let mut output = json!({ "candidate": leader.candidate, "token": leader.token });
            text::add_data(&mut output, &leader.data);
            return Ok(Some(output));
        }
    }
    Ok(None)
}

async fn reconfig(arguments: &Reconfig) -> Result<u8, Failure> {
    let Reconfig { add, remove, members, expected, json, session } = arguments;
    let line = |entry: &String| {
        if entry.starts_with("server.") { entry.clone() } else { format!("server.{entry}") }
    };
    let joined = |entries: &[String], separator: &str| {
        let lines: Vec<String> = entries.iter().map(line).collect();
        (!lines.is_empty()).then(|| lines.join(separator))
    };
    let leaving: Vec<String> = remove.iter().map(u64::to_string).collect();
    if add.is_empty() && remove.is_empty() && members.is_empty() {
        let reason = "nothing to change: pass --add, --remove or --members";
        return Err(Failure::System(reason.to_owned()));
    }
    let config_version = match expected {
        None => -1,
        Some(text) => i64::from_str_radix(text.trim_start_matches("0x"), 16)
            .map_err(|_| Failure::System(format!("-v: {text:?} is not a hexadecimal version")))?,
    };
    let change = ReconfigRequest {
        joining: joined(add, ","),
        leaving: (!leaving.is_empty()).then(|| leaving.join(",")),
        members: joined(members, "\n"),
        config_version,
    };
    let is_secure = add.iter().chain(members).any(|entry| has_secure_address(entry));
    let work = async |client: &Client| {
        // The request is still sent, because Apache ZooKeeper 3.10 accepts a secure address.
        let (data, _) = client.reconfig(change).await.map_err(|error| {
            if !(is_secure && error.is(ErrorCode::BadArguments)) {
                return Failure::from(error);
            }
            Failure::System(format!(
                "{error}; a Pinfold server accepts no secure client address in a reconfig, so \
                 leave it out, and set secureClientPort in that server's zoo.cfg"
            ))
        })?;
        let config = String::from_utf8_lossy(&data);
        let lines: Vec<String> = config.lines().map(text::line).collect();
        let output = if *json { json!({ "members": lines }).to_string() } else { lines.join("\n") };
        write_stdout(&format!("{output}\n")).map(|_| 0)
    };
    session.run(work).await
}
