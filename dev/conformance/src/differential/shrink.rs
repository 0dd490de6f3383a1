//! Reduces a diverging program to a minimal one that still diverges.

use super::program::{Action, Field, Handshake, Program, Request};

/// Returns a smaller program that still diverges.
///
/// This function repeatedly removes or simplifies a part of `program`. It keeps a change only if
/// `diverges` returns `true` for the changed program. `diverges` is called at most `budget` times.
pub(crate) fn shrink(
    program: Program,
    mut budget: usize,
    diverges: &mut dyn FnMut(&Program) -> bool,
) -> Program {
    let mut test = |candidate: &Program| {
        budget = budget.saturating_sub(1);
        budget > 0 && diverges(candidate)
    };
    let mut best = program;
    loop {
        let before = size(&best);
        best = remove_steps(best, &mut test);
        best = remove_requests(best, &mut test);
        if size(&best) == before {
            break;
        }
    }
    let best = simplify_handshakes(best, &mut test);
    simplify_fields(best, &mut test)
}

fn size(program: &Program) -> usize {
    program.steps.iter().map(|step| 1 + requests(step).map_or(0, |list| count_requests(list))).sum()
}

fn count_requests(requests: &[Request]) -> usize {
    let parts = |field: &Field| match field {
        Field::Parts(parts) => count_requests(parts),
        _ => 0,
    };
    requests.iter().map(|request| 1 + request.fields.iter().map(parts).sum::<usize>()).sum()
}

fn requests(step: &Action) -> Option<&Vec<Request>> {
    match step {
        Action::Burst { requests, .. } => Some(requests),
        _ => None,
    }
}

/// Removes ranges of steps, starting with half the program and halving the length in each pass.
fn remove_steps(mut best: Program, test: &mut dyn FnMut(&Program) -> bool) -> Program {
    let mut length = best.steps.len() / 2;
    while length > 0 {
        let mut at = 0;
        while at < best.steps.len() {
            let mut candidate = best.clone();
            candidate.steps.drain(at..(at + length).min(best.steps.len()));
            if test(&candidate) {
                best = candidate;
            } else {
                at += length;
            }
        }
        length /= 2;
    }
    best
}

/// Removes single requests from bursts and single operations from multis.
fn remove_requests(mut best: Program, test: &mut dyn FnMut(&Program) -> bool) -> Program {
    for step in 0..best.steps.len() {
        let mut at = 0;
        while let Some(count) = requests(&best.steps[step]).map(Vec::len)
            && at < count
        {
            let mut candidate = best.clone();
            if let Action::Burst { requests, .. } = &mut candidate.steps[step] {
                requests.remove(at);
            }
            if count > 1 && test(&candidate) {
                best = candidate;
                continue;
            }
            best = remove_multi_ops(best, (step, at), test);
            at += 1;
        }
    }
    best
}

fn remove_multi_ops(
    mut best: Program,
    (step, request): (usize, usize),
    test: &mut dyn FnMut(&Program) -> bool,
) -> Program {
    let mut at = 0;
    loop {
        let mut candidate = best.clone();
        let Some(parts) = parts_of(&mut candidate, step, request) else { return best };
        if at >= parts.len() {
            return best;
        }
        parts.remove(at);
        if test(&candidate) {
            best = candidate;
        } else {
            at += 1;
        }
    }
}

fn parts_of(program: &mut Program, step: usize, request: usize) -> Option<&mut Vec<Request>> {
    let Action::Burst { requests, .. } = &mut program.steps[step] else { return None };
    requests.get_mut(request)?.fields.iter_mut().find_map(|field| match field {
        Field::Parts(parts) => Some(parts),
        _ => None,
    })
}

fn simplify_handshakes(mut best: Program, test: &mut dyn FnMut(&Program) -> bool) -> Program {
    let simple = Handshake { timeout_ms: 600_000, ..Handshake::default() };
    for step in 0..best.steps.len() {
        let mut candidate = best.clone();
        if let Action::Open { handshake, .. } | Action::Attach { handshake, .. } =
            &mut candidate.steps[step]
            && *handshake != simple
        {
            *handshake = simple.clone();
            if test(&candidate) {
                best = candidate;
            }
        }
    }
    best
}

/// Replaces each request field with the simplest value for which the program still diverges. This
/// includes the fields of the operations inside a multi.
fn simplify_fields(mut best: Program, test: &mut dyn FnMut(&Program) -> bool) -> Program {
    for step in 0..best.steps.len() {
        let count = requests(&best.steps[step]).map_or(0, Vec::len);
        for request in 0..count {
            for field in 0.. {
                let Some(value) = fields(&mut best, step, request).nth(field).cloned() else {
                    break;
                };
                for simple in simpler_values(&value) {
                    let mut candidate = best.clone();
                    if let Some(slot) = fields(&mut candidate, step, request).nth(field) {
                        *slot = simple;
                    }
                    if test(&candidate) {
                        best = candidate;
                        break;
                    }
                }
            }
        }
    }
    best
}

/// Returns the fields of a request. For a multi, returns the fields of its operations instead.
fn fields(
    program: &mut Program,
    step: usize,
    request: usize,
) -> Box<dyn Iterator<Item = &mut Field> + '_> {
    let Action::Burst { requests, .. } = &mut program.steps[step] else {
        return Box::new(std::iter::empty());
    };
    let fields = requests.get_mut(request).into_iter().flat_map(|request| &mut request.fields);
    Box::new(fields.flat_map(|field| -> Box<dyn Iterator<Item = &mut Field>> {
        match field {
            Field::Parts(parts) => Box::new(parts.iter_mut().flat_map(|part| &mut part.fields)),
            field => Box::new(std::iter::once(field)),
        }
    }))
}

/// Returns the candidate replacements for `field`, simplest first.
fn simpler_values(field: &Field) -> Vec<Field> {
    let candidates = match field {
        Field::Int(_) => vec![Field::Int(0), Field::Int(-1), Field::Int(1)],
        Field::Long(_) => vec![Field::Long(0), Field::Long(1)],
        Field::Zxid(_) => vec![Field::Zxid(0)],
        Field::Bool(_) => vec![Field::Bool(false)],
        Field::Text(_) => {
            ["~", "~/a", "~/b"].iter().map(|path| Field::Text((*path).to_owned())).collect()
        }
        Field::Texts(texts) => {
            let without = |at: usize| {
                let mut fewer = texts.clone();
                fewer.remove(at);
                Field::Texts(fewer)
            };
            std::iter::once(Field::Texts(Vec::new())).chain((0..texts.len()).map(without)).collect()
        }
        Field::Buffer(_) => vec![Field::Buffer(None), Field::Buffer(Some(Vec::new()))],
        Field::Acl(_) => vec![Field::open_acl()],
        Field::Raw(_) => vec![Field::Raw(Vec::new())],
        Field::Parts(_) => Vec::new(),
    };
    candidates.into_iter().take_while(|candidate| candidate != field).collect()
}

#[cfg(test)]
mod tests {
    use pinfold_proto::OpCode;

    use super::*;

    #[test]
    fn only_the_requests_that_cause_the_divergence_remain() {
        let request = |op| Request { op, ..Request::default() };
        let burst = |ops: &[i32]| Action::Burst {
            client: 0,
            requests: ops.iter().map(|op| request(*op)).collect(),
        };
        let steps = (0..100).map(|number| burst(&[number, number + 1000])).collect();
        let program = Program { clients: 1, steps };
        let has = |program: &Program, op: i32| {
            let mut all = program.steps.iter().filter_map(requests).flatten();
            all.any(|request| request.op == op)
        };
        let small = shrink(program, 10_000, &mut |p| has(p, 17) && has(p, 1060));
        assert_eq!(small.steps, [burst(&[17]), burst(&[1060])]);
    }

    #[test]
    fn fields_are_simplified_unless_they_cause_the_divergence() {
        let multi_set = |path: &str, data: Option<&[u8]>| {
            let data = Field::Buffer(data.map(<[u8]>::to_vec));
            let set =
                Request::new(OpCode::SetData, vec![Field::Text(path.into()), data, Field::Int(7)]);
            let requests = vec![Request::new(OpCode::Multi, vec![Field::Parts(vec![set])])];
            Action::Burst { client: 0, requests }
        };
        let handshake = Handshake { timeout_ms: 9, ..Handshake::default() };
        let steps = vec![Action::Open { client: 0, handshake }, multi_set("~/s-/c", Some(b"data"))];
        let small = shrink(Program { clients: 1, steps }, 10_000, &mut |candidate| {
            let mut copy = candidate.clone();
            candidate.steps.len() == 2 && fields(&mut copy, 1, 0).any(|f| *f == Field::Int(7))
        });
        assert_eq!(small.steps[1], multi_set("~", None));
    }
}
