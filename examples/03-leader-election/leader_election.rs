//! Runs an election with two candidates. B becomes the leader when A resigns.

use pinfold_client::{Client, Options};
use pinfold_recipes::LeaderElection;
use pinfold_server::Server;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let hosts_arg = std::env::args().nth(1);
    let server = if hosts_arg.is_none() { Some(Server::start()?) } else { None };
    let hosts = hosts_arg.or(server.as_ref().map(Server::address)).unwrap_or_default();
    let options = Options { renew_session: true, ..Options::new(hosts) };
    let client_a = Client::connect(options.clone()).await?;
    let client_b = Client::connect(options).await?;
    let election_a = LeaderElection::new(client_a.clone(), "/election");
    let election_b = LeaderElection::new(client_b.clone(), "/election");

    // Returning while the term is held resigns and ends the run. A service would instead loop while
    // `term.is_held()`.
    let first = election_a.run("A", async |term| {
        println!("A leads");
        let name = election_b.leader().await?.map(|leader| leader.data).unwrap_or_default();
        println!("leader is {}", String::from_utf8_lossy(&name));
        Ok(term.token())
    });
    let token = first.await?;
    println!("A resigned");

    let second = election_b.run("B", async |term| {
        println!("B leads");
        // A storage system can use the fencing token to block a former leader. It rejects any write
        // whose token is lower than the highest token it has seen.
        println!("token grew: {}", term.token() > token);
        Ok(())
    });
    second.await?;

    client_a.close().await?;
    client_b.close().await?;
    println!("done");
    if let Some(server) = server {
        server.stop()?;
    }
    Ok(())
}
