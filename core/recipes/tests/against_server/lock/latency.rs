//! Tests that acquiring a lock waits only for the server.

use std::time::Duration;

use pinfold_recipes::Lock;
use tokio::time::Instant;

use crate::fixture::Fixture;

#[tokio::test]
async fn lock_at_a_new_path_is_acquired_without_a_backoff() {
    let fixture = Fixture::start();
    let lock = Lock::new(fixture.client().await, &format!("{}/new/lock", fixture.root("lock")));
    // Tokio advances a paused clock only while no blocking task is running.
    let (_running, finished) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || finished.recv_timeout(Duration::from_secs(60)));
    tokio::time::pause();
    let start = Instant::now();
    let _hold = lock.acquire("".into()).await.expect("acquire");
    assert_eq!(start.elapsed(), Duration::ZERO);
}
