//! Rules that account for Pinfold's deliberate differences from Apache ZooKeeper.
//!
//! Each rule corresponds to one row in `docs/compatibility.md`. Pinfold runs the original program,
//! and ZooKeeper runs a copy in which the rules have replaced some requests. Each replacement is
//! chosen so that both servers send the same reply and stay in the same state. The command reports
//! how often each rule applied.
//!
//! Differences that a rewrite cannot express are removed from the trace instead. These are the
//! order of children and the order of a session's ephemeral znodes.

use std::collections::BTreeMap;

use pinfold_proto::OpCode;

use super::program::{Action, Field, Placeholders, Program, Request};

/// A deliberate difference, with the rewrite that compensates for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub(crate) name: &'static str,
    /// The first words of the table row that describes this difference in `docs/compatibility.md`.
    pub(crate) row: &'static str,
    /// Returns the request to send to ZooKeeper, or `None` if the rule does not apply.
    rewrite: fn(&Request) -> Option<Request>,
}

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "internal operations",
        row: "A client sends `deleteContainer` (20) or `createSession` (-10)",
        rewrite: internal,
    },
    Rule {
        name: "operation and flags",
        row: "The opcode and flags of a create disagree",
        rewrite: mismatched,
    },
    Rule {
        name: "undecodable credentials",
        row: "An `auth` packet cannot be decoded",
        rewrite: truncated_auth,
    },
    Rule {
        name: "null ACL in a multi",
        row: "A create in a multi has a null ACL",
        rewrite: null_in_multi,
    },
];

/// The number of requests that each rule has rewritten, by rule name.
pub(crate) type RuleCounts = BTreeMap<&'static str, u64>;

/// Returns ZooKeeper's copy of `program`, and the number of times that each rule applied.
pub(crate) fn rewrite_for_zookeeper(program: &Program) -> (Program, RuleCounts) {
    let mut program = program.clone();
    let mut counts = RuleCounts::new();
    for step in &mut program.steps {
        let Action::Burst { requests, .. } = step else { continue };
        for request in requests {
            for rule in RULES {
                if let Some(rewritten) = (rule.rewrite)(request) {
                    *counts.entry(rule.name).or_default() += 1;
                    *request = rewritten;
                }
            }
        }
    }
    (program, counts)
}

/// Replaces an opcode that only servers may use with an unknown opcode.
fn internal(request: &Request) -> Option<Request> {
    let op = OpCode::from_i32(request.op)?;
    let is_internal = matches!(op, OpCode::DeleteContainer | OpCode::CreateSession);
    is_internal.then(|| Request { op: 999, ..Request::default() })
}

/// If the flags of a create contradict its opcode, replaces the request with a create that has an
/// invalid path. This rule also applies inside a multi.
fn mismatched(request: &Request) -> Option<Request> {
    if is_mismatched(request) {
        return Some(invalid_create(request.cut.filter(|cut| *cut < length(request)).map(|_| 0)));
    }
    let mut rewritten = request.clone();
    let Some(Field::Parts(parts)) = rewritten.fields.first_mut() else { return None };
    // If the flags select a TTL mode but the operation has no TTL field, both servers fail to
    // decode the request. Such a request needs no rewrite.
    let is_decodable = |part: &Request| {
        let needs_ttl = matches!(part.fields.get(3), Some(Field::Int(5..=6)));
        part.op == OpCode::CreateTtl.code() || !needs_ttl
    };
    let is_affected = |part: &&mut Request| is_mismatched(part) && is_decodable(part);
    let parts: Vec<_> = parts.iter_mut().filter(is_affected).collect();
    let applies = !parts.is_empty();
    parts.into_iter().for_each(|part| *part = invalid_create(None));
    applies.then_some(rewritten)
}

fn is_mismatched(create: &Request) -> bool {
    let Some(Field::Int(flags)) = create.fields.get(3) else { return false };
    match OpCode::from_i32(create.op) {
        Some(OpCode::CreateContainer) => matches!(flags, 0..=3 | 5..=6),
        Some(OpCode::CreateTtl) => matches!(flags, 0..=4),
        _ => false,
    }
}

fn invalid_create(cut: Option<usize>) -> Request {
    let path = Field::Text("no path".to_owned());
    let fields = vec![path, Field::Buffer(None), Field::open_acl(), Field::Int(0)];
    Request { cut, ..Request::new(OpCode::Create, fields) }
}

/// Returns the length of the request's body in bytes, before truncation.
fn length(request: &Request) -> usize {
    let placeholders = Placeholders { root: String::new(), zxid: 0 };
    Request { cut: None, ..request.clone() }.body(&placeholders).len()
}

/// Replaces a truncated auth packet with a valid packet that has an unknown scheme.
fn truncated_auth(request: &Request) -> Option<Request> {
    let is_cut = request.cut.is_some_and(|cut| cut < length(request));
    let scheme = Field::Text("unknown".to_owned());
    let fields = vec![Field::Int(0), scheme, Field::Buffer(Some(Vec::new()))];
    (request.op == OpCode::Auth.code() && is_cut).then(|| Request::new(OpCode::Auth, fields))
}

/// Replaces a null ACL inside a multi with an empty ACL, which ZooKeeper rejects as `INVALID_ACL`.
fn null_in_multi(request: &Request) -> Option<Request> {
    let mut rewritten = request.clone();
    let parts = rewritten.fields.iter_mut().find_map(|field| match field {
        Field::Parts(parts) => Some(parts),
        _ => None,
    })?;
    // We skip `createTTL`, because ZooKeeper decodes that operation differently. Both servers
    // already handle a null ACL in a `createTTL` the same way.
    let creates = parts.iter_mut().filter(|part| part.op != OpCode::CreateTtl.code());
    let fields = creates.flat_map(|part| &mut part.fields);
    let nulls: Vec<&mut Field> = fields.filter(|field| **field == Field::Acl(None)).collect();
    let applies = !nulls.is_empty();
    nulls.into_iter().for_each(|field| *field = Field::Acl(Some(Vec::new())));
    applies.then_some(rewritten)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_has_a_row_in_the_compatibility_page() {
        let text = include_str!("../../../../docs/compatibility.md");
        for rule in RULES {
            let row = format!("\n| {}", rule.row);
            assert!(text.contains(&row), "rule {:?}: no row starts with {:?}", rule.name, rule.row);
        }
    }

    #[test]
    fn only_requests_that_match_a_rule_are_rewritten() {
        let create = |op, flags| {
            let path = Field::Text("~/a".to_owned());
            let fields = vec![path, Field::Buffer(None), Field::open_acl(), Field::Int(flags)];
            Request::new(op, fields)
        };
        let multi = |part| Request::new(OpCode::Multi, vec![Field::Parts(vec![part])]);
        let requests = vec![
            create(OpCode::Create, 4),
            create(OpCode::CreateContainer, 4),
            create(OpCode::CreateContainer, 0),
            create(OpCode::CreateTtl, 7),
            multi(create(OpCode::CreateTtl, 2)),
            Request::new(OpCode::DeleteContainer, Vec::new()),
        ];
        let program = Program { clients: 1, steps: vec![Action::Burst { client: 0, requests }] };
        let (rewritten, counts) = rewrite_for_zookeeper(&program);
        assert_eq!(
            counts,
            RuleCounts::from([("internal operations", 1), ("operation and flags", 2)])
        );
        let Action::Burst { requests, .. } = &rewritten.steps[0] else { panic!("not a burst") };
        let ops: Vec<i32> = requests.iter().map(|request| request.op).collect();
        assert_eq!(ops, [1, 19, 1, 21, 14, 999]);
        assert_eq!(requests[2], invalid_create(None));
        assert_eq!(requests[4], multi(invalid_create(None)));
    }
}
