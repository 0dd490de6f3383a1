//! A client that checks that no child of a private znode is open, whichever members are down.

use std::time::Duration;

use pinfold_client::internal::advance_zxid;
use pinfold_client::{Acl, Client, CreateMode, Error, ErrorCode};
use tokio::time::sleep;

use crate::workload::probes::connect;
use crate::world::network::Host;

const PARENT: &str = "/private";
const INTERVAL: Duration = Duration::from_millis(700);

/// Keeps creating children of a private znode through `server`, and advancing the zxid.
pub(crate) async fn run(host: Host, server: u64) {
    loop {
        let client = connect(&host, server..=server, server).await;
        let mut is_logged_in = false;
        while !client.state().is_final() {
            is_logged_in = is_logged_in || client.add_auth("digest", "owner:secret").await.is_ok();
            if is_logged_in {
                let _ = create_child(&client, &host).await;
                let _ = advance_zxid(&client).await;
            }
            sleep(INTERVAL).await;
        }
    }
}

async fn create_child(client: &Client, host: &Host) -> Result<(), Error> {
    match client.create(PARENT, "", CreateMode::Persistent, &Acl::creator_all()).await {
        Err(error) if !error.is(ErrorCode::NodeExists) => return Err(error),
        _ => {}
    }

    let prefix = format!("{PARENT}/child-");
    let mode = CreateMode::EphemeralSequential;
    let path = client.create(&prefix, "", mode, &Acl::client_default()).await?.path;
    let is_open = client.get_acl(&path).await?.0 == Acl::open_unsafe();
    host.network.recorder().check(|_| verify!(!is_open, "{path} is open to everyone"));
    client.delete(&path, -1).await
}
