use super::*;

fn feed(judge: &mut Judge, lines: &[&str]) -> Result<()> {
    lines.iter().try_for_each(|line| judge.on_line(line))
}

#[test]
fn step_after_that_of_a_rival_is_a_violation_in_either_order_of_the_lines() {
    let judge = |lines: &[&str]| feed(&mut Judge::default(), lines);
    judge(&["step a c 1 10", "step a node 2 30", "step a c 1 20"]).unwrap();
    judge(&["step a c 1 10", "step a node 2 30", "step a c 1 40"]).unwrap_err();
    judge(&["step a c 1 10", "step a c 1 40", "step a node 2 30"]).unwrap_err();
}

#[test]
fn settled_partitions_have_one_progressing_owner_and_even_shares() {
    let mut judge = Judge::default();
    let mut check = |lines: &[&str]| {
        feed(&mut judge, lines).unwrap();
        let settled = judge.check_settled(&["a".to_owned(), "b".to_owned()], &["c", "node"]);
        settled.err().map(|error| error.to_string()).unwrap_or_default()
    };
    assert_eq!(check(&["step a c 1 10", "step a c 1 20"]), "b has no owner");
    assert_eq!(check(&["step b c 2 10"]), "c is stuck on b");
    assert!(check(&["step b c 2 20"]).starts_with("uneven shares"));
    assert_eq!(check(&["step b node 3 30", "step b node 3 40"]), "both c and node work on b");
    assert_eq!(check(&["end b c 2 50"]), "");
}

#[test]
fn time_without_an_owner_counts_only_in_a_deployment() {
    let mut judge = Judge::default();
    feed(&mut judge, &["step a c 1 10", "end a c 1 20", "step a node 2 900"]).unwrap();
    judge.set_deploying(true);
    feed(&mut judge, &["end a node 2 910", "end a c 3 920", "step a python 4 950"]).unwrap();
    assert_eq!(judge.longest_unowned(), Duration::from_nanos(40));
}
