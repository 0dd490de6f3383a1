use std::collections::BTreeMap;

use futures::FutureExt;
use proptest::collection::{btree_map, btree_set};
use proptest::prelude::*;

use super::*;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

/// Returns the even division as a map from each item that has an owner to that owner.
fn divide(items: &[String], members: &[Weight<'_>]) -> BTreeMap<String, String> {
    let owners =
        divide_evenly(items, members).now_or_never().expect("no runtime limits the budget");
    let owned = items.iter().zip(owners);
    owned.filter_map(|(item, owner)| Some((item.clone(), owner?.to_owned()))).collect()
}

/// Divides the items as the reference describes it, by sorting all pairs.
fn divide_by_sorting(items: &[String], members: &[Weight<'_>]) -> BTreeMap<String, String> {
    let mut pairs = Vec::new();
    for (index, &(id, capacity)) in members.iter().enumerate() {
        pairs.extend(items.iter().map(|item| (score(item, id, capacity), id, item, index)));
    }
    pairs.sort_by(|left, right| right.partial_cmp(left).unwrap());

    let mut places = Places::new(items.len(), members);
    let mut owners = BTreeMap::new();
    for (_, id, item, index) in pairs {
        if places.has_room(index) && !owners.contains_key(item) {
            places.take(index);
            owners.insert(item.clone(), id.to_owned());
        }
    }
    owners
}

fn any_items() -> impl Strategy<Value = Vec<String>> {
    btree_set("[a-z0-9]{1,4}", 0..60).prop_map(Vec::from_iter)
}

fn any_members() -> impl Strategy<Value = Vec<(String, u32)>> {
    let capacity = prop_oneof![6 => 0..4_u32, 1 => any::<u32>(), 1 => Just(u32::MAX)];
    btree_map("[a-z]{1,3}", capacity, 1..10).prop_map(Vec::from_iter)
}

fn weights(members: &[(String, u32)]) -> Vec<Weight<'_>> {
    members.iter().map(|(id, capacity)| (id.as_str(), *capacity)).collect()
}

proptest! {
    #[test]
    fn each_share_is_within_one_item_of_its_quota(items in any_items(), members in any_members()) {
        let owners = divide(&items, &weights(&members));
        let total: u64 = members.iter().map(|(_, capacity)| u64::from(*capacity)).sum();
        prop_assert_eq!(owners.len(), if total == 0 { 0 } else { items.len() });
        for (id, capacity) in &members {
            let share = owners.values().filter(|owner| *owner == id).count() as u64;
            let quota = items.len() as u64 * u64::from(*capacity);
            prop_assert!((share * total).abs_diff(quota) < total.max(1), "{id} has {share}");
        }
    }

    #[test]
    fn order_of_members_and_items_has_no_effect(
        mut items in any_items().prop_shuffle(),
        mut members in any_members().prop_shuffle(),
    ) {
        let shuffled = divide(&items, &weights(&members));
        items.sort();
        members.sort();
        prop_assert_eq!(shuffled, divide(&items, &weights(&members)));
    }

    #[test]
    fn division_follows_the_sorted_pairs(items in any_items(), members in any_members()) {
        let members = weights(&members);
        prop_assert_eq!(divide(&items, &members), divide_by_sorting(&items, &members));
    }
}

/// Members of different releases share a group, so never change these expectations.
#[test]
fn even_division_and_digest_are_stable_across_releases() {
    let items = names(14);
    let owners = divide(&items, &[("a", 1), ("b", 3), ("c", 2), ("d", 0), ("e", 2)]);
    let owners: String = items.iter().map(|item| owners[item].as_str()).collect();
    assert_eq!(owners, "acbcebbecbebab");

    let items = ["b", "a", "c", "a"].map(str::to_owned).to_vec();
    let division = Division::new("a".to_owned(), items, 1, true);
    assert_eq!(division.head().items_digest.as_deref(), Some("13e228567e8249fc"));
}

#[tokio::test]
async fn large_division_lets_other_tasks_run() {
    let items = names(2_000);
    let members = [("a", 1), ("b", 1), ("c", 1)];
    assert!(divide_evenly(&items, &members).now_or_never().is_none());
    tokio::task::yield_now().await;
    assert!(divide_by_hash(&items, &members).now_or_never().is_none());
}
