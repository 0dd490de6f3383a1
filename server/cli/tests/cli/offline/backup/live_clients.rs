//! Tests of what clients that outlive a restore see of it.

use std::fs;

use pinfold_proto::ErrorCode;
use pinfold_proto::records::ConnectRequest;
use pinfold_server::Server;
use pinfold_testkit::RawClient;

use super::Scratch;

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;

fn serve(scratch: &Scratch, name: &str) -> Server {
    Server::builder().data_dir(scratch.path(name)).start().unwrap()
}

/// Returns the session of `client` on `server`, unless the server reports that it has expired.
fn resume(client: &RawClient, server: &Server, last_zxid_seen: i64) -> Option<RawClient> {
    let request = ConnectRequest { last_zxid_seen, ..client.session.takeover() };
    Some(RawClient::open(&server.address(), &request).unwrap())
        .filter(|client| client.session.is_granted())
}

#[test]
fn expire_sessions_frees_every_lock() {
    let scratch = Scratch::new();
    let server = serve(&scratch, "data");
    let mut holder = RawClient::connect(&server.address());
    holder.create_mode("/lock", EPHEMERAL);
    scratch.json("backup data backup");
    assert_eq!(scratch.json("restore backup restored --expire-sessions")["sessions"], 0);
    let server = serve(&scratch, "restored");
    assert!(resume(&holder, &server, 0).is_none());
    RawClient::connect(&server.address()).create_mode("/lock", EPHEMERAL);
}

#[test]
fn sequence_numbers_continue_above_the_discarded_ones() {
    let scratch = Scratch::new();
    let mut server = serve(&scratch, "data");
    let mut client = RawClient::connect(&server.address());
    client.create("/jobs", "");
    let stat = client.stat("/jobs");
    scratch.json("backup data backup");
    let mut last = client.create_mode("/jobs/n-", SEQUENTIAL);
    for _ in 0..2 {
        server.stop().unwrap();
        fs::remove_dir_all(scratch.path("data")).unwrap();
        scratch.json("restore backup data");
        server = serve(&scratch, "data");
        let mut client = RawClient::connect(&server.address());
        assert_eq!(client.stat("/jobs"), stat);
        let next = client.create_mode("/jobs/n-", SEQUENTIAL);
        assert!(next > last, "{next} after {last}");
        last = next;
    }
    scratch.json("restore backup exact --skip-sequences 0");
    let server = serve(&scratch, "exact");
    let first = RawClient::connect(&server.address()).create_mode("/jobs/n-", SEQUENTIAL);
    assert_eq!(first, "/jobs/n-0000000000");
}

#[test]
fn session_expires_if_its_client_has_seen_a_discarded_write() {
    let scratch = Scratch::new();
    let server = serve(&scratch, "data");
    let [mut keeps, mut releases, mut acquires] =
        [(); 3].map(|()| RawClient::connect(&server.address()));
    releases.create_mode("/released", EPHEMERAL);
    keeps.create_mode("/kept", EPHEMERAL);
    let kept = keeps.stat("/kept").czxid;
    scratch.json("backup data backup");
    releases.delete("/released");
    acquires.create_mode("/acquired", EPHEMERAL);
    let discarded = acquires.stat("/acquired").czxid;
    scratch.json("restore backup restored");
    // The discarded zxids are remembered through a restart.
    serve(&scratch, "restored").stop().unwrap();
    let server = serve(&scratch, "restored");

    let password = Some(vec![1; 16].into());
    let guess = ConnectRequest { last_zxid_seen: discarded, password, ..keeps.session.takeover() };
    assert!(!RawClient::open(&server.address(), &guess).unwrap().session.is_granted());
    assert!(resume(&acquires, &server, discarded).is_none());
    assert!(resume(&releases, &server, kept + 1).is_none());
    let mut keeps = resume(&keeps, &server, kept).expect("this client has seen no discarded write");
    assert_eq!(keeps.stat("/kept").ephemeral_owner, keeps.id());
    assert_eq!(keeps.exists("/released", false), ErrorCode::NoNode);
}

/// Runs `pinfold queue LINE` on `server`, and returns the last task ID that it prints.
fn queue(scratch: &Scratch, server: &Server, line: &str) -> String {
    let result = scratch.run(&format!("queue {line} --hosts {}", server.address()));
    assert_eq!(result.status, Some(0), "{line}: {result:?}");
    result.out.split_whitespace().rfind(|word| word.starts_with("t-")).unwrap_or("").to_owned()
}

#[test]
fn queue_that_a_restore_discarded_issues_new_task_ids() {
    let scratch = Scratch::new();
    let server = serve(&scratch, "data");
    RawClient::connect(&server.address()).create("/kept", "");
    scratch.json("backup data backup");
    let discarded = queue(&scratch, &server, "submit /q first");
    scratch.json("restore backup restored");
    let next = queue(&scratch, &serve(&scratch, "restored"), "submit /q second");
    assert!(next > discarded, "{next} after {discarded}");
}

#[test]
fn task_ids_continue_past_the_end_of_a_counter() {
    let scratch = Scratch::new();
    let mut tasks = vec![queue(&scratch, &serve(&scratch, "0"), "submit /q first")];
    // Each restore uses half of the remaining numbers.
    for round in 0..12 {
        scratch.json(&format!("restore {round} {} --skip-sequences {}", round + 1, i32::MAX));
    }
    for _ in 0..2 {
        let server = serve(&scratch, "12");
        let submitted = queue(&scratch, &server, "submit /q next");
        queue(&scratch, &server, &format!("cancel /q {submitted}"));
        let replayed = queue(&scratch, &server, &format!("replay /q {submitted}"));
        tasks.extend([submitted, replayed]);
    }
    let numbers: Vec<u64> = tasks.iter().map(|task| task[2..].parse().unwrap()).collect();
    assert!(tasks.is_sorted() && numbers.is_sorted_by(|a, b| a < b), "{tasks:?}");
    assert!(numbers[1] > 1 << 31, "{tasks:?}");
}
