//! Creates, reads, lists and deletes a znode.

use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_server::Server;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let hosts_arg = std::env::args().nth(1);
    let server = if hosts_arg.is_none() { Some(Server::start()?) } else { None };
    let hosts = hosts_arg.or(server.as_ref().map(Server::address)).unwrap_or_default();
    let client = Client::connect(Options::new(hosts)).await?;
    let acl = Acl::open_unsafe();
    let created = client.create("/hello", "world", CreateMode::Persistent, &acl).await?;
    println!("created {}", created.path);
    let (data, stat) = client.get("/hello").await?;
    println!("data: {}", String::from_utf8_lossy(&data));
    println!("version: {}", stat.version);
    let (mut children, _) = client.get_children("/").await?;
    children.retain(|name| name != "zookeeper");
    println!("children: {}", children.join(", "));
    client.delete("/hello", stat.version).await?;
    println!("deleted /hello");
    client.close().await?;
    if let Some(server) = server {
        server.stop()?;
    }
    Ok(())
}
