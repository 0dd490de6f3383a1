//! Tests of `pinfold queue schedule`.

use serde_json::Value;

use super::{run, server, text};

#[test]
fn schedules_are_added_listed_and_run() {
    let server = server();
    let schedule = |args: &[&str]| run(&server, &[&["queue", "schedule"], args].concat());
    let status = |args: &[&str]| schedule(args).status.code();
    let listed = || -> Vec<Value> {
        let lines = schedule(&["ls", "/q", "--json"]).stdout;
        text(&lines).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let nightly =
        ["add", "/q", "nightly", "report", "--cron", "30 2 * * *", "--zone", "Asia/Tokyo"];
    assert_eq!(status(&nightly), Some(0));
    let often = ["add", "/q", "often", "x", "--every", "5s", "--missed", "skip", "--skip-overlap"];
    assert_eq!(status(&often), Some(0));
    let [first, second] = &listed()[..] else { panic!("{:?}", listed()) };
    assert_eq!((&first["name"], &first["zone"]), (&"nightly".into(), &"Asia/Tokyo".into()));
    assert_eq!((&second["every_ms"], &second["missed"]), (&5000.into(), &"skip".into()));
    assert_eq!((&first["skip_overlap"], &second["skip_overlap"]), (&false.into(), &true.into()));
    let table = schedule(&["ls", "/q"]).stdout;
    let line = text(&table).lines().next().unwrap();
    assert!(line.starts_with("nightly  30 2 * * * Asia/Tokyo  next 20"), "{line}");
    // 02:30 in Tokyo is 17:30 UTC.
    assert!(line.ends_with("T17:30:00Z  never yet"), "{line}");

    let task = schedule(&["run", "/q", "nightly"]).stdout;
    let shown = run(&server, &["queue", "status", "/q", text(&task).trim()]).stdout;
    assert!(text(&shown).contains("waiting"), "{shown:?}");
    assert_eq!(status(&["pause", "/q", "nightly", "often"]), Some(0));
    assert!(listed().iter().all(|entry| entry["paused"] == true && entry["next_ms"].is_null()));
    assert_eq!(status(&["resume", "/q", "often"]), Some(0));
    assert_eq!(status(&["rm", "/q", "often"]), Some(0));
    assert_eq!(status(&["rm", "/q", "often"]), Some(1), "already removed");
    assert_eq!(status(&["pause", "/q", "often"]), Some(125), "no such schedule");
    let invalid = schedule(&["add", "/q", "a", "x", "--cron", "0 24 * * *"]);
    assert!(text(&invalid.stderr).contains("invalid hour \"24\""), "{invalid:?}");
    assert_eq!(status(&["add", "/q", "a", "x"]), Some(2), "--cron or --every is required");
}
