//! Finds the znodes that Apache ZooKeeper cannot serve, or serves only with a setting.

use pinfold_proto::frame::DEFAULT_MAX_FRAME;
use pinfold_state::{Node, Owner, StateMachine};

use crate::output::escape::line;

/// A kind of znode, and what it means for a ZooKeeper server that loads one.
struct Requirement {
    applies: fn(&Node) -> bool,
    effect: &'static str,
}

const REQUIREMENTS: [Requirement; 3] = [
    Requirement {
        applies: |node| matches!(node.owner(), Owner::Ttl(_)),
        effect: "ZooKeeper deletes TTL znodes at startup unless every server has \
                 extendedTypesEnabled=true in its zoo.cfg",
    },
    Requirement {
        applies: |node| node.data_length() > DEFAULT_MAX_FRAME,
        effect: "ZooKeeper may fail to load data of more than 1 MiB unless every server has a \
                 larger -Djute.maxbuffer",
    },
    Requirement {
        applies: |node| node.creations < 0,
        effect: "ZooKeeper cannot continue a sequence counter that has passed 2^31, and would \
                 issue negative numbers; submit no tasks to such a queue there, and move it to a \
                 new root",
    },
];

/// Returns a warning for each requirement that `state` puts on a ZooKeeper server.
pub(super) fn warnings(state: &StateMachine) -> Vec<String> {
    let mut found = REQUIREMENTS.map(|_| (0_u64, ""));
    let mut paths = vec!["/"];
    while let Some(path) = paths.pop() {
        let Some(node) = state.node_at(path) else { continue };
        paths.extend(node.children().map(|child| child.as_str()));
        for (Requirement { applies, .. }, (count, example)) in REQUIREMENTS.iter().zip(&mut found) {
            if applies(node) {
                *count += 1;
                *example = path;
            }
        }
    }

    let mut warnings = Vec::new();
    for (Requirement { effect, .. }, (count, example)) in REQUIREMENTS.iter().zip(found) {
        match count {
            0 => {}
            1 => warnings.push(format!("{}: {effect}", line(example))),
            _ => warnings.push(format!("{} and {} more: {effect}", line(example), count - 1)),
        }
    }
    warnings
}
