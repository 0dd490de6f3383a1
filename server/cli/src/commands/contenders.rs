//! `pinfold lock ls` and `pinfold why`, which show the holders and waiters of a lock, semaphore or
//! election.

use clap::Args;
use jiff::Timestamp;
use pinfold_client::{Client, ErrorCode, Stat};
use pinfold_recipes::{
    ElectionLayout, LeaderElection, LockLayout, Participant, ReadWriteLock, Semaphore,
};
use serde_json::{Value, json};

use super::Failure;
use super::ensemble::ServerList;
use super::session::{Session, add_path_context, parse_path};
use super::text::{self, write_stdout};

/// Arguments of `lock ls` and `why`.
#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Selects the znode by its path.
    path: String,
    /// Prints JSON, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

/// A holder or waiter in the queue of a lock, semaphore or election.
struct Contender {
    participant: Participant,
    stat: Stat,
}

impl Contender {
    fn to_json(&self) -> Value {
        let Contender { participant, stat } = self;
        let mut details = json!({
            "path": participant.path, "holds": participant.holds, "since_ms": stat.ctime,
            "session": format!("{:#x}", stat.ephemeral_owner), "token": participant.token,
        });
        text::add_data(&mut details, &participant.data);
        details
    }
}

impl std::fmt::Display for Contender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Contender { participant, stat } = self;
        let state = if participant.holds { "has it" } else { "waits" };
        let data = text::data(&participant.data);
        write!(
            f,
            "{state}  since {}, session {:#x}",
            format_time(stat.ctime),
            stat.ephemeral_owner
        )?;
        match data.trim() {
            "" => Ok(()),
            data => write!(f, "  {}", text::line(data)),
        }
    }
}

fn format_time(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| format!("{ms} ms"), |time| format!("{time:.0}"))
}

/// Returns the holders and waiters at `path`, trying the znode layouts of Pinfold, Curator and
/// kazoo in turn.
async fn contenders(client: &Client, path: &str) -> Result<Vec<Contender>, Failure> {
    let mut found = Vec::new();
    for layout in [LockLayout::Pinfold, LockLayout::Curator, LockLayout::Kazoo] {
        if found.is_empty() {
            let lock = ReadWriteLock::new(client.clone(), path).with_layout(layout);
            found = lock.participants().await?;
        }
    }
    if found.is_empty() {
        // The semaphore's znodes do not store the number of permits. However, a client writes its
        // data only after it acquires a permit, so we treat every entry with data as a holder.
        found = Semaphore::new(client.clone(), path, 1).participants().await?;
        for entry in &mut found {
            entry.holds = !entry.data.is_empty();
        }
    }
    let elections =
        [ElectionLayout::Pinfold, ElectionLayout::CuratorLatch, ElectionLayout::CuratorSelector];
    for layout in elections {
        if found.is_empty() {
            let election = LeaderElection::new(client.clone(), path).with_layout(layout);
            found = election.candidates().await?;
        }
    }
    let args: Vec<_> = found.iter().map(|entry| client.exists(&entry.path)).collect();
    let mut contenders = Vec::new();
    for (participant, stat) in found.into_iter().zip(args) {
        if let Some(stat) = stat.await? {
            contenders.push(Contender { participant, stat });
        }
    }
    Ok(contenders)
}

/// Runs `lock ls`, which prints the holders and waiters in queue order.
pub(crate) async fn list(args: &InspectArgs) -> Result<u8, Failure> {
    let InspectArgs { path: raw_path, json, session } = args;
    let path = parse_path(raw_path)?;
    let work = async |client: &Client| {
        let listed = async {
            if client.exists(path).await?.is_none() {
                return Err(Failure::System(format!("{raw_path}: the znode does not exist")));
            }
            contenders(client, path).await
        };
        let contenders = match listed.await {
            Ok(contenders) => contenders,
            Err(failure) => return Err(add_path_context(client, raw_path, failure).await),
        };
        let line = |entry: &Contender| {
            if *json { format!("{}\n", entry.to_json()) } else { format!("{entry}\n") }
        };
        write_stdout(&contenders.iter().map(line).collect::<String>()).map(|_| 0)
    };
    session.run(work).await
}

/// Runs `why`, which prints when a znode was created, which session owns it, and which clients are
/// queued on it.
pub(crate) async fn why(args: &InspectArgs) -> Result<u8, Failure> {
    let InspectArgs { path: raw_path, json, session } = args;
    let path = parse_path(raw_path)?;
    let work = async |client: &Client| match inspect_znode(client, path).await {
        Ok((mut details, queue)) if *json => {
            details["contenders"] = queue.iter().map(Contender::to_json).collect();
            write_stdout(&format!("{details}\n")).map(|_| 0)
        }
        Ok((details, queue)) => write_stdout(&format_details(&details, &queue)).map(|_| 0),
        Err(failure) => Err(add_path_context(client, raw_path, failure).await),
    };
    session.run(work).await
}

/// Returns the details of the znode at `path` as JSON. If the znode is a lock or an entry in a
/// lock's queue, this function also returns the lock's holders and waiters.
async fn inspect_znode(client: &Client, path: &str) -> Result<(Value, Vec<Contender>), Failure> {
    let no_node = || pinfold_client::Error::protocol(ErrorCode::NoNode);
    let stat = client.exists(path).await?.ok_or_else(no_node)?;
    let mut details = json!({
        "path": path, "created_ms": stat.ctime, "created_zxid": stat.czxid,
        "changed_ms": stat.mtime, "version": stat.version, "children": stat.num_children,
    });
    if stat.is_ephemeral() {
        details["session"] = format!("{:#x}", stat.ephemeral_owner).into();
        details["client"] = address(client, stat.ephemeral_owner).await?.into();
    }
    // The znode may be either the lock itself or an entry in its parent's queue.
    let (parent, _) = path.rsplit_once('/').unwrap_or_default();
    let mut queue = contenders(client, path).await?;
    if queue.is_empty() && !parent.is_empty() {
        queue = contenders(client, parent).await?;
        if !queue.iter().any(|entry| entry.participant.path == path) {
            queue.clear();
        }
    }
    Ok((details, queue))
}

/// Looks up the address of the client that owns `session`. Returns `None` if no server lists the
/// session in its response to `cons`.
async fn address(client: &Client, session: i64) -> Result<Option<String>, Failure> {
    let needle = format!("sid={session:#x},");
    for server in ServerList::find(client).await?.servers {
        let response = server.query("cons").await.unwrap_or_default();
        let line = response.lines().find(|line| line.contains(&needle));
        if let Some((address, _)) = line.and_then(|line| line.split_once('[')) {
            return Ok(Some(text::line(address.trim().trim_start_matches('/'))));
        }
    }
    Ok(None)
}

fn format_details(details: &Value, queue: &[Contender]) -> String {
    let number = |name| details[name].as_i64().unwrap_or_default();
    let escaped_path = text::line(details["path"].as_str().unwrap_or_default());
    let created = format_time(number("created_ms"));
    let mut text = format!(
        "{escaped_path} was created at {created} by transaction {:#x}\n",
        number("created_zxid")
    );
    if number("version") > 0 {
        let changed = format_time(number("changed_ms"));
        text +=
            &format!("its data was set {} times, most recently at {changed}\n", number("version"));
    }
    if let Some(session) = details["session"].as_str() {
        let client = match details["client"].as_str() {
            Some(client) => format!("client at {client}"),
            None => "client address unknown; `cons` must be in 4lw.commands.whitelist".into(),
        };
        text += &format!("it is ephemeral and owned by session {session} ({client})\n");
    }
    for entry in queue {
        text += &format!("  {entry}\n");
    }
    text
}
