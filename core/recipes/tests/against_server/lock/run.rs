//! Tests of `LeaderElection::run`, and of the calls that must not hide a loss from the leader.

use std::time::Duration;

use pinfold_client::ErrorCode::{ConnectionLoss, NoNode, SessionExpired};
use pinfold_client::{Client, Error, ErrorKind, MultiOp, Options, Outcome, SessionState};
use pinfold_recipes::{LeaderElection, ensure_path};
use tokio::sync::Notify;

use crate::fixture::{Fixture, MULTI, connect, connect_with_short_session, wait_for_expiry};

fn set(path: &str) -> Vec<MultiOp> {
    vec![MultiOp::set(path, "", -1)]
}

#[tokio::test]
async fn value_or_error_of_a_leader_ends_the_run_and_resigns() {
    let fixture = Fixture::start();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("run"));
    let spawned = election.clone();
    let run = tokio::spawn(async move { spawned.run("", async |term| Ok(term.token())).await });
    assert!(run.await.unwrap().unwrap() > 0);
    let failed = election.run("", async |term| term.write(set("/missing")).await).await;
    assert!(failed.unwrap_err().is(NoNode));
    assert_eq!(election.leader().await.unwrap(), None);
}

#[tokio::test]
async fn lost_term_or_connection_starts_another_term_without_repeating_the_write() {
    let fixture = Fixture::start();
    let direct = fixture.client().await;
    let relay = fixture.proxy();
    let status = fixture.root("status");
    ensure_path(&direct, &status).await.unwrap();
    let election = LeaderElection::new(connect(relay.address()).await, &fixture.root("run"));
    let mut terms = 0;
    let run = election.run("", async |term| {
        terms += 1;
        match terms {
            1 | 2 => direct.delete(term.path(), -1).await?,
            3 => relay.cut_after(MULTI),
            _ => return Ok(terms),
        }
        let error = term.write(set(&status)).await.unwrap_err();
        // The work may also handle the error itself.
        if terms == 1 { Ok(terms) } else { Err(error) }
    });
    assert_eq!(run.await.unwrap(), 4);
    assert_eq!(direct.get(&status).await.unwrap().1.version, 1);
}

#[tokio::test]
async fn write_in_an_outage_ends_with_the_term_and_the_renewed_client_leads_again() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let path = fixture.root("run");
    let options = Options {
        session_timeout: Duration::from_secs(3),
        renew_session: true,
        ..Options::new(relay.address())
    };
    let client = Client::connect(options).await.unwrap();
    let election = LeaderElection::new(client.clone(), &path);
    let mut session = Some(client.living());
    let run = election.run("", async |term| {
        let Some(session) = session.take() else { return client.get(&path).await };
        relay.close();
        session.states().wait_for(|state| *state != SessionState::Connected).await.unwrap();
        let error = term.write(set(&path)).await.unwrap_err();
        assert!(error.is(ConnectionLoss) && error.outcome() == Outcome::MaybeApplied, "{error}");
        assert!(!term.is_held());
        wait_for_expiry(&session).await;
        relay.open();
        Err(error)
    });
    run.await.unwrap();
}

#[tokio::test]
async fn expiry_without_renewal_ends_the_run() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let client = connect_with_short_session(relay.address()).await;
    let election = LeaderElection::new(client, &fixture.root("run"));
    let run = election.run("", async |term| {
        relay.close();
        Ok(term.lost().await)
    });
    let error = run.await.unwrap_err();
    assert!(error.is(SessionExpired) && error.message().contains("renew_session"), "{error}");
}

#[tokio::test]
async fn stop_resigns_only_after_the_work_has_returned() {
    let fixture = Fixture::start();
    let path = fixture.root("run");
    let stop = Notify::new();
    let election = LeaderElection::new(fixture.client().await, &path);
    let run = election.run_until("", stop.notified(), async |term| {
        stop.notify_one();
        term.lost().await;
        // The step takes longer than the grace period for writes.
        tokio::time::sleep(Duration::from_secs(6)).await;
        term.write(set(&path)).await?;
        // Work that ignores the stop ends when its writes fail.
        while term.write(set(&path)).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(election.leader().await?.unwrap().token, term.token());
        Ok(term.is_held())
    });
    assert_eq!(run.await.unwrap(), Some(false));
    assert_eq!(election.leader().await.unwrap(), None);
}

#[tokio::test]
async fn stop_does_not_hide_a_rejected_write() {
    let fixture = Fixture::start();
    let stop = Notify::new();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("run"));
    let run = election.run_until("", stop.notified(), async |term| {
        stop.notify_one();
        term.lost().await;
        term.write(set("/missing")).await
    });
    assert!(run.await.unwrap_err().is(NoNode));
}

#[tokio::test]
async fn stop_withdraws_a_waiting_candidate() {
    let fixture = Fixture::start();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("run"));
    let _leader = election.campaign("".into()).await.unwrap();
    let has_candidates = async |count| while election.candidates().await.unwrap().len() != count {};
    let run = election.run_until("", has_candidates(2), async |_| Ok::<_, Error>(()));
    assert_eq!(run.await.unwrap(), None);
    has_candidates(1).await;
}

#[tokio::test]
async fn timeout_on_a_healthy_connection_ends_the_run() {
    let fixture = Fixture::start();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("run"));
    let probe = election.clone();
    assert!(!probe.is_leader());
    let run = election.run("", async |_| {
        assert!(probe.is_leader());
        Err::<(), _>(Error::new(ErrorKind::Timeout, "the lock is taken"))
    });
    assert_eq!(run.await.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(!probe.is_leader());
}

#[tokio::test]
async fn terms_that_fail_at_once_are_spaced_out() {
    let fixture = Fixture::start();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("run"));
    let mut starts = Vec::new();
    let run = election.run("", async |_| {
        starts.push(std::time::Instant::now());
        if starts.len() < 5 { Err(Error::protocol(ConnectionLoss)) } else { Ok(()) }
    });
    run.await.unwrap();
    assert!(starts[4] - starts[0] >= Duration::from_millis(50 + 100 + 200 + 400));
}

#[tokio::test]
async fn direct_write_of_a_leader_fails_with_its_session() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let path = fixture.root("run");
    let session_timeout = Duration::from_secs(3);
    let options = Options { session_timeout, renew_session: true, ..Options::new(relay.address()) };
    let client = Client::connect(options).await.unwrap();
    let term = LeaderElection::new(client.clone(), &path).campaign("".into()).await.unwrap();
    let session = client.living();
    relay.close();
    session.states().wait_for(|state| *state != SessionState::Connected).await.unwrap();
    let while_leading = client.set(&path, "stale", -1);
    // No server learns of this resignation, so the session still leads.
    drop(term);
    let while_resigning = client.set(&path, "stale", -1);
    let read = client.get(&path);
    wait_for_expiry(&session).await;
    relay.open();
    assert!(while_leading.await.unwrap_err().is(SessionExpired));
    assert!(while_resigning.await.unwrap_err().is(SessionExpired));
    assert_eq!(read.await.unwrap().1.version, 0);
}
