//! Tests of the emulated watches against a model of the server.

use super::*;

/// A mock server that supports only one-shot watches, with queues that model the connection.
#[derive(Default)]
struct Server {
    zxid: i64,
    nodes: BTreeMap<String, Stat>,
    /// The paths that have a data or existence watch, and the paths that have a child watch.
    watches: [BTreeSet<String>; 2],
    requests: VecDeque<Request>,
    responses: VecDeque<Response>,
}

enum Request {
    Probe(Probe),
    /// A read issued by the application that owns the watch.
    Read(String),
}

enum Response {
    Event(EventType, String),
    Probe(Probe, ProbeResult),
    Read(String, Option<i64>),
}

impl Server {
    fn fire(&mut self, aspects: &[usize], kind: EventType, path: &str) {
        let watches = aspects.iter().filter(|aspect| self.watches[**aspect].remove(path)).count();
        if watches > 0 {
            self.responses.push_back(Response::Event(kind, path.to_owned()));
        }
    }

    /// Deletes a node if `delete` is set, and otherwise creates or updates it. Invalid changes
    /// are ignored.
    fn change(&mut self, path: &str, delete: bool) {
        self.zxid += 1;
        let zxid = self.zxid;
        let parent = path::parent(path).unwrap_or("/").to_owned();
        let prefix = format!("{path}/");
        if let Some(stat) = self.nodes.get_mut(path).filter(|_| !delete) {
            stat.mzxid = zxid;
            return self.fire(&[0], EventType::NodeDataChanged, path);
        }
        if !self.nodes.contains_key(&parent) {
            return;
        }
        if !delete {
            let stat = Stat { czxid: zxid, mzxid: zxid, ..Stat::default() };
            self.nodes.insert(path.to_owned(), stat);
            self.fire(&[0], EventType::NodeCreated, path);
        } else if self.nodes.keys().any(|other| other.starts_with(&prefix))
            || self.nodes.remove(path).is_none()
        {
            return;
        } else {
            self.fire(&[0, 1], EventType::NodeDeleted, path);
        }
        if let Some(parent) = self.nodes.get_mut(&parent) {
            parent.cversion += 1;
        }
        self.fire(&[1], EventType::NodeChildrenChanged, &parent);
    }

    fn serve(&mut self) {
        match self.requests.pop_front() {
            None => {}
            Some(Request::Read(path)) => {
                let data = self.nodes.get(&path).map(|stat| stat.mzxid);
                self.responses.push_back(Response::Read(path, data));
            }
            Some(Request::Probe(probe)) => {
                let stat = self.nodes.get(&*probe.path).copied();
                let is_node = probe.aspect == Aspect::Node;
                if is_node || stat.is_some() {
                    self.watches[probe.aspect as usize].insert(probe.path.to_string());
                }
                let result = match stat {
                    None => ProbeResult::Missing,
                    Some(stat) if is_node => ProbeResult::Node(stat),
                    Some(stat) => {
                        let is_child = |path: &&String| path::parent(path) == Some(&*probe.path);
                        let children = self.nodes.keys().filter(is_child);
                        let name = |path: &String| path.rsplit('/').next().unwrap().to_owned();
                        ProbeResult::Children(children.map(name).collect(), stat)
                    }
                };
                self.responses.push_back(Response::Probe(probe, result));
            }
        }
    }
}

/// A seeded pseudorandom number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

const PATHS: [&str; 7] = ["/t", "/t/a", "/t/a/x", "/t/a/x/y", "/t/b", "/t-b", "/t0"];

/// Checks that an application can keep an exact copy of the tree by reading the affected path after
/// each event.
#[test]
fn reading_after_each_event_converges_on_the_server_state() {
    for seed in 0..2_000 {
        let mut random = Random(seed);
        let mut server = Server::default();
        server.nodes.insert("/".to_owned(), Stat::default());
        for _ in 0..random.below(20) {
            server.change(PATHS[random.below(7) as usize], random.below(3) == 0);
        }
        let mut emulated = EmulatedWatches::default();
        let mut copy = BTreeMap::new();
        let mode = AddWatchMode::PersistentRecursive;
        assert!(emulated.add(mode, &"/t".into()));
        let mut changes = 40;
        loop {
            while let Some(probe) = emulated.next_probe() {
                server.requests.push_back(Request::Probe(probe));
            }
            match random.below(3) {
                0 if changes > 0 => {
                    changes -= 1;
                    server.change(PATHS[random.below(7) as usize], random.below(3) == 0);
                }
                1 => server.serve(),
                _ => match server.responses.pop_front() {
                    Some(Response::Event(kind, path)) => emulated.on_event(kind, &path),
                    Some(Response::Probe(probe, result)) => emulated.on_response(&probe, result),
                    Some(Response::Read(path, Some(data))) => {
                        emulated.observe(&path);
                        copy.insert(path, data);
                    }
                    Some(Response::Read(path, None)) => {
                        copy.remove(&path);
                    }
                    None if changes == 0 && server.requests.is_empty() => break,
                    None => {}
                },
            }
            while let Some((_, notice)) = emulated.next_notice() {
                let reads = match notice {
                    Notice::Loaded => PATHS[..5].iter().map(ToString::to_string).collect(),
                    Notice::Event(_, path) => vec![path.to_string()],
                    Notice::TooMany => unreachable!("the tree has at most seven nodes"),
                };
                server.requests.extend(reads.into_iter().map(Request::Read));
            }
        }
        let covered = server.nodes.iter().filter(|(path, _)| PATHS[..5].contains(&path.as_str()));
        let expected: BTreeMap<_, _> =
            covered.map(|(path, stat)| (path.clone(), stat.mzxid)).collect();
        assert_eq!(copy, expected, "seed {seed}");
    }
}

/// Applies `changes` one at a time and returns the resulting events. All probes finish before the
/// next change is applied.
fn events_for(mode: AddWatchMode, changes: &[(&str, bool)]) -> Vec<String> {
    let mut server = Server::default();
    let mut emulated = EmulatedWatches::default();
    server.nodes.insert("/".to_owned(), Stat::default());
    assert!(emulated.add(mode, &"/t".into()));
    let mut events = Vec::new();
    for (path, delete) in [("/other", false)].iter().chain(changes) {
        server.change(path, *delete);
        loop {
            while let Some(probe) = emulated.next_probe() {
                server.requests.push_back(Request::Probe(probe));
            }
            server.serve();
            match server.responses.pop_front() {
                Some(Response::Event(kind, path)) => emulated.on_event(kind, &path),
                Some(Response::Probe(probe, result)) => emulated.on_response(&probe, result),
                _ => break,
            }
        }
        while let Some((_, notice)) = emulated.next_notice() {
            if let Notice::Event(kind, path) = notice {
                events.push(format!("{kind:?} {path}"));
            }
        }
    }
    events
}

#[test]
fn each_change_is_reported_once() {
    let changes = [
        ("/t", false),
        ("/t", false),
        ("/t/a", false),
        ("/t/a", false),
        ("/t/a/x", false),
        ("/t/a/x", true),
        ("/t/a", true),
        ("/t", true),
        ("/t", false),
    ];
    let recursive = [
        "Created /t",
        "DataChanged /t",
        "Created /t/a",
        "DataChanged /t/a",
        "Created /t/a/x",
        "Deleted /t/a/x",
        "Deleted /t/a",
        "Deleted /t",
        "Created /t",
    ];
    assert_eq!(events_for(AddWatchMode::PersistentRecursive, &changes), recursive);
    let persistent = [
        "Created /t",
        "DataChanged /t",
        "ChildrenChanged /t",
        "ChildrenChanged /t",
        "Deleted /t",
        "Created /t",
    ];
    assert_eq!(events_for(AddWatchMode::Persistent, &changes), persistent);
}

#[test]
fn a_watch_that_covers_too_many_nodes_is_dropped() {
    let mut emulated = EmulatedWatches::default();
    assert!(emulated.add(AddWatchMode::PersistentRecursive, &"/t".into()));
    let probes: Vec<Probe> = std::iter::from_fn(|| emulated.next_probe()).collect();
    let names = (0..MAX_NODES).map(|id| id.to_string()).collect();
    emulated.on_response(&probes[1], ProbeResult::Children(names, Stat::default()));
    assert!(matches!(emulated.next_notice(), Some((_, Notice::TooMany))));
    assert_eq!(emulated.out.count, 0);
}
