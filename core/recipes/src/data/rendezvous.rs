//! Weighted rendezvous hashing, which assigns items to members without a coordinator.
//!
//! Each item belongs to the member with the highest score for that item. A new member takes its
//! share from all existing members, and the share of a departing member is spread over the
//! remaining ones. No other items move.

/// Returns the name of the member that owns `item`, or `None` if no member has a nonzero weight.
///
/// Each member is given as a name and a weight. The order of the members does not affect the
/// result.
pub(crate) fn owner_of<'a>(
    item: &str,
    members: impl IntoIterator<Item = (&'a str, u32)>,
) -> Option<&'a str> {
    let mut best: Option<(f64, &str)> = None;
    for (name, weight) in members {
        if weight == 0 {
            continue;
        }
        let score = score(item, name, weight);
        let is_better =
            best.is_none_or(|(best_score, best_name)| (score, name) > (best_score, best_name));
        if is_better {
            best = Some((score, name));
        }
    }
    best.map(|(_, name)| name)
}

/// Returns the score of `member` for `item`.
///
/// We derive an exponentially distributed value with rate `weight`, and use its reciprocal as the
/// score. As a result, a member's chance of having the highest score is proportional to its weight.
pub(crate) fn score(item: &str, member: &str, weight: u32) -> f64 {
    // Map the top 53 bits to a value strictly between 0 and 1.
    let uniform = ((hash(item, member) >> 11) as f64 + 0.5) / (1u64 << 53) as f64;
    -f64::from(weight) / uniform.ln()
}

/// Hashes the item name and the member name with FNV-1a, then mixes the bits of the result. The two
/// names are separated by a NUL byte, which cannot occur in a name.
///
/// All members must compute the same hash. The algorithm must therefore be identical on every
/// machine and in every release.
fn hash(item: &str, member: &str) -> u64 {
    let bytes = item.bytes().chain([0]).chain(member.bytes());
    let folded = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let mixed = (folded ^ (folded >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEMS: usize = 10_000;

    fn assign_all<'a>(members: &[(&'a str, u32)]) -> Vec<&'a str> {
        let owner = |i: usize| owner_of(&format!("item-{i}"), members.iter().copied());
        (0..ITEMS).map(|i| owner(i).expect("at least one member has a weight")).collect()
    }

    #[test]
    fn shares_are_proportional_to_weights() {
        let owners = assign_all(&[("a", 1), ("b", 2), ("c", 1), ("idle", 0)]);
        let share = |name| owners.iter().filter(|owner| **owner == name).count();
        assert!((2_300..2_700).contains(&share("a")), "{}", share("a"));
        assert!((4_700..5_300).contains(&share("b")), "{}", share("b"));
        assert_eq!(share("idle"), 0);
        assert_eq!(owner_of("item", [("a", 0)]), None);
    }

    #[test]
    fn items_move_only_to_a_new_member() {
        let before = assign_all(&[("a", 1), ("b", 1), ("c", 1)]);
        let after = assign_all(&[("d", 1), ("c", 1), ("b", 1), ("a", 1)]);
        let moved = before.iter().zip(&after).filter(|(old, new)| old != new);
        let moved: Vec<_> = moved.map(|(_, new)| *new).collect();
        assert!(moved.iter().all(|new| *new == "d"));
        assert!((2_200..2_800).contains(&moved.len()), "{}", moved.len());
    }

    #[test]
    fn assignments_are_stable_across_releases() {
        let members = [("a", 1), ("b", 3), ("c", 2)];
        let owners: Vec<_> = ["x", "y", "z", "w"]
            .map(|item| owner_of(item, members).expect("at least one member has a weight"))
            .to_vec();
        assert_eq!(owners, ["c", "a", "c", "c"]);
    }
}
