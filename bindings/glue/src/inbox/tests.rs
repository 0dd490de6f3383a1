//! Tests of the inbox.

use super::*;

fn reply(ticket: u64) -> Item {
    Item::Reply { ticket, result: Ok(Value::Done) }
}

#[test]
fn waker_fires_once_until_the_queue_is_emptied() {
    let inbox = Inbox::default();
    let wakes = Arc::new(AtomicUsize::new(0));
    let count = wakes.clone();
    inbox.set_waker(Waker::callback(move || {
        count.fetch_add(1, Ordering::SeqCst);
    }));
    for ticket in 1..=3 {
        inbox.complete(ticket, Ok(Value::Done));
    }
    assert_eq!(wakes.load(Ordering::SeqCst), 1);
    assert_eq!(inbox.drain(2), [reply(1), reply(2)]);
    assert_eq!(inbox.drain(usize::MAX), [reply(3)]);
    inbox.complete(4, Ok(Value::Done));
    assert_eq!(wakes.load(Ordering::SeqCst), 2);
}

#[test]
fn batch_wakes_once_and_drained_items_do_not_wake() {
    let inbox = Inbox::default();
    let wakes = Arc::new(AtomicUsize::new(0));
    let count = wakes.clone();
    inbox.set_waker(Waker::callback(move || {
        count.fetch_add(1, Ordering::SeqCst);
    }));
    for ticket in 1..=2 {
        inbox.push_without_wake(reply(ticket));
    }
    assert_eq!(wakes.load(Ordering::SeqCst), 0);
    inbox.wake();
    inbox.push_without_wake(reply(3));
    inbox.wake();
    assert_eq!(wakes.load(Ordering::SeqCst), 1);
    inbox.drain(usize::MAX);
    inbox.push_without_wake(reply(4));
    assert_eq!(inbox.drain(usize::MAX), [reply(4)]);
    inbox.wake();
    assert_eq!(wakes.load(Ordering::SeqCst), 1);
}

#[test]
fn job_assignment_is_drained_alone() {
    let inbox = Inbox::default();
    let event = crate::RecipeEvent::of(RecipeEventKind::Assigned);
    let job = Item::Recipe { recipe: 1, event };
    let items = [reply(1), job.clone(), job.clone(), reply(2)];
    for item in items {
        inbox.push(item);
    }
    assert_eq!(inbox.drain(usize::MAX), [reply(1)]);
    for _ in 0..2 {
        assert_eq!(inbox.drain(usize::MAX), std::slice::from_ref(&job));
    }
    assert_eq!(inbox.responses(), 1);
    assert_eq!(inbox.drain(usize::MAX), [reply(2)]);
}

#[test]
fn consecutive_assignments_can_be_drained_together() {
    let inbox = Inbox::default();
    let job = Item::Recipe { recipe: 1, event: crate::RecipeEvent::of(RecipeEventKind::Assigned) };
    for item in [job.clone(), job.clone(), reply(1), job.clone()] {
        inbox.push(item);
    }
    assert_eq!(inbox.drain_with_jobs(9, 9), [job.clone(), job]);
    assert_eq!(inbox.responses(), 0);
    assert_eq!(inbox.drain_with_jobs(9, 9), [reply(1)]);
}

fn event(recipe: u64, kind: RecipeEventKind) -> Item {
    Item::Recipe { recipe, event: RecipeEvent::of(kind) }
}

#[test]
fn loss_overtakes_everything_but_the_items_of_its_recipe() {
    let inbox = Inbox::default();
    let gained = event(2, RecipeEventKind::PartitionGained);
    for item in [reply(1), reply(2), reply(3), gained.clone()] {
        inbox.push(item);
    }
    inbox.push_loss(2, RecipeEvent::of(RecipeEventKind::PartitionLost));
    assert_eq!(inbox.drain(1), [reply(2)]);
    inbox.push_loss(4, RecipeEvent::of(RecipeEventKind::Lost));
    let losses = [event(2, RecipeEventKind::PartitionLost), event(4, RecipeEventKind::Lost)];
    assert_eq!(inbox.drain(9), [&[gained], &losses[..], &[reply(1), reply(3)]].concat());
}

#[test]
fn loss_joins_a_batch_that_has_been_drained() {
    let inbox = Inbox::default();
    let mut batch = VecDeque::from([reply(1), reply(2)]);
    inbox.push(reply(3));
    assert_eq!(inbox.prepend_losses(&mut batch, 9), 0);
    inbox.push_loss(2, RecipeEvent::of(RecipeEventKind::Lost));
    assert_eq!(inbox.prepend_losses(&mut batch, 0), 0);
    assert_eq!(inbox.prepend_losses(&mut batch, 9), 2);
    assert_eq!(batch, [reply(2), event(2, RecipeEventKind::Lost), reply(1)]);
    assert_eq!(inbox.drain(9), [reply(3)]);
}

#[test]
fn recipe_waits_for_room_until_its_events_are_drained() {
    use futures::FutureExt;
    let inbox = Inbox::default();
    let mut event = crate::RecipeEvent::of(RecipeEventKind::NodeChanged);
    event.payload = vec![0; 2_048].into();
    inbox.push(Item::Recipe { recipe: 1, event });
    assert!(inbox.wait_for_room(4).now_or_never().is_some());
    let mut waiting = std::pin::pin!(inbox.wait_for_room(3));
    assert!(waiting.as_mut().now_or_never().is_none());
    inbox.drain(usize::MAX);
    assert!(waiting.now_or_never().is_some());
}

#[test]
fn reply_to_a_blocking_call_bypasses_the_queue() {
    let inbox = Inbox::default();
    let slot = inbox.register_waiter(7);
    inbox.complete(8, Ok(Value::Done));
    inbox.complete(7, Ok(Value::Recipe(1)));
    assert_eq!(slot.wait(None), Some(Ok(Value::Recipe(1))));
    assert_eq!(inbox.drain(usize::MAX), [reply(8)]);
}

#[test]
fn items_pushed_after_closed_are_discarded() {
    let inbox = Inbox::default();
    inbox.push(Item::Closed);
    inbox.push(reply(1));
    assert!(inbox.wait(None));
    assert_eq!(inbox.drain(usize::MAX), [Item::Closed]);
    assert!(!inbox.wait(None));
}

#[test]
fn liveness_probe_wakes_the_host_with_an_empty_queue() {
    let inbox = Inbox::default();
    let fd = inbox.fd().unwrap();
    inbox.probe_host();
    assert!(fd.is_set() && inbox.wait(None));
    assert_eq!(inbox.drain(usize::MAX), []);
    assert!(!fd.is_set() && !inbox.wait(Some(Duration::ZERO)));
}

#[test]
fn fd_is_readable_while_items_are_queued() {
    let inbox = Inbox::default();
    inbox.complete(1, Ok(Value::Done));
    let fd = inbox.fd().unwrap();
    assert!(fd.is_set());
    inbox.complete(2, Ok(Value::Done));
    inbox.drain(1);
    assert!(fd.is_set());
    inbox.drain(1);
    assert!(!fd.is_set());
    inbox.complete(3, Ok(Value::Done));
    assert!(fd.is_set());
}
