//! Tests of a client that has reached its limit on watches.

use bytes::Bytes;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Watch};
use pinfold_recipes::Lock;
use pinfold_server::Server;

use crate::fixture::connect;
use crate::watchdog::Watchdog;

/// Returns a server, a client that may set no further watch, and that client's only watch.
async fn start_at_the_limit() -> (Server, Client, Watch) {
    let builder = Server::builder().property("pinfold.watchesPerConnection", "1");
    let server = builder.unwrap().start().unwrap();
    let client = connect(&server.address()).await;
    let (_, watch) = client.exists_watch("/absent").await.unwrap();
    (server, client, watch)
}

#[tokio::test]
async fn holder_learns_that_its_znode_is_deleted_or_replaced() {
    let _watchdog = Watchdog::start();
    let (server, client, _watch) = start_at_the_limit().await;
    let operator = connect(&server.address()).await;
    for is_replaced in [false, true] {
        let lock = Lock::new(client.clone(), &format!("/lock-{is_replaced}"));
        let hold = lock.acquire(Bytes::new()).await.unwrap();
        assert!(hold.is_held());

        let mut ops = vec![MultiOp::delete(hold.path(), -1)];
        if is_replaced {
            ops.push(MultiOp::create(hold.path(), "", CreateMode::Ephemeral, &Acl::open_unsafe()));
        }
        operator.multi(ops).await.unwrap();
        assert_eq!(hold.lost().await, format!("{} was removed", hold.path()));
        assert!(!hold.is_held());
    }
}

#[tokio::test]
async fn refusal_of_a_watch_names_the_settings() {
    let (_server, client, _watch) = start_at_the_limit().await;
    let error = client.get_watch("/").await.unwrap_err();
    assert!(error.is(QuotaExceeded) && error.path() == Some("/"), "{error}");
    for setting in ["pinfold.watchesPerConnection", "pinfold.watchBytes"] {
        assert!(error.message().contains(setting), "{error}");
    }
}
