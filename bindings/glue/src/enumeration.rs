//! Conversions between the names, numeric values and Rust types of the enums in the API table.

use pinfold_client::{AddWatchMode, CreateMode, WatcherType};

use crate::Error;
use crate::api;

/// Returns the numeric value of the enum variant called `name`.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if the enum has no such variant. The message lists the valid names.
pub fn value_of(enumeration: &str, name: &str) -> Result<i32, Error> {
    let variants = api::variants(enumeration);
    if let Some(variant) = variants.iter().find(|variant| variant.name == name) {
        return Ok(variant.value);
    }
    let names: Vec<&str> = variants.iter().map(|variant| variant.name).collect();
    let names = names.join(", ");
    Err(Error::invalid_argument(format!("invalid {enumeration} {name:?}: expected one of {names}")))
}

/// Returns the name of the enum variant with the given value, or an empty string if there is none.
pub fn name_of(enumeration: &str, value: i32) -> &'static str {
    let variants = api::variants(enumeration);
    variants.iter().find(|variant| variant.value == value).map_or("", |variant| variant.name)
}

/// Converts a `create_mode` value to a [`CreateMode`].
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if `value` is not a valid create mode.
pub fn create_mode(value: i32) -> Result<CreateMode, Error> {
    require_variant("create_mode", value, CreateMode::from_flags(value))
}

/// Converts a `watch_mode` value to the mode of a persistent watch.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if `value` is not a valid watch mode.
pub fn watch_mode(value: i32) -> Result<AddWatchMode, Error> {
    require_variant("watch_mode", value, AddWatchMode::from_i32(value))
}

/// Converts a `watch_type` value to a [`WatcherType`].
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if `value` is not a valid watch type.
pub fn watch_type(value: i32) -> Result<WatcherType, Error> {
    require_variant("watch_type", value, WatcherType::from_i32(value))
}

fn require_variant<T>(enumeration: &str, value: i32, found: Option<T>) -> Result<T, Error> {
    found.ok_or_else(|| Error::invalid_argument(format!("invalid {enumeration} value {value}")))
}

#[cfg(test)]
mod tests {
    use pinfold_client::{EventKind, Outcome, SessionState};

    use super::*;

    /// The bindings expose the discriminants of the client's enums without converting them. Each
    /// discriminant must therefore equal the value in the API table.
    #[test]
    fn client_discriminants_match_the_api_table() {
        let numbers = [
            ("outcome", "not_applied", Outcome::NotApplied as i32),
            ("outcome", "maybe_applied", Outcome::MaybeApplied as i32),
            ("outcome", "session_over", Outcome::SessionOver as i32),
            ("session_state", "connecting", SessionState::Connecting as i32),
            ("session_state", "connected", SessionState::Connected as i32),
            ("session_state", "read_only", SessionState::ReadOnly as i32),
            ("session_state", "suspended", SessionState::Suspended as i32),
            ("session_state", "expired", SessionState::Expired as i32),
            ("session_state", "auth_failed", SessionState::AuthFailed as i32),
            ("session_state", "closed", SessionState::Closed as i32),
            ("event_kind", "created", EventKind::Created as i32),
            ("event_kind", "deleted", EventKind::Deleted as i32),
            ("event_kind", "data_changed", EventKind::DataChanged as i32),
            ("event_kind", "children_changed", EventKind::ChildrenChanged as i32),
            ("event_kind", "data_watch_removed", EventKind::DataWatchRemoved as i32),
            ("event_kind", "child_watch_removed", EventKind::ChildWatchRemoved as i32),
            ("event_kind", "persistent_watch_removed", EventKind::PersistentWatchRemoved as i32),
        ];
        for (enumeration, name, number) in numbers {
            assert_eq!(value_of(enumeration, name), Ok(number));
            assert_eq!(name_of(enumeration, number), name);
        }
    }

    #[test]
    fn api_table_values_convert_to_client_enums() {
        let mode = |name| value_of("create_mode", name).and_then(create_mode);
        assert_eq!(mode("persistent"), Ok(CreateMode::Persistent));
        assert_eq!(mode("ephemeral"), Ok(CreateMode::Ephemeral));
        assert_eq!(mode("persistent_sequential"), Ok(CreateMode::PersistentSequential));
        assert_eq!(mode("ephemeral_sequential"), Ok(CreateMode::EphemeralSequential));
        assert_eq!(mode("container"), Ok(CreateMode::Container));
        assert_eq!(mode("persistent_with_ttl"), Ok(CreateMode::PersistentTtl));
        let sequential = mode("persistent_sequential_with_ttl");
        assert_eq!(sequential, Ok(CreateMode::PersistentSequentialTtl));
        let parse_type = |name| value_of("watch_type", name).and_then(watch_type);
        assert_eq!(parse_type("children"), Ok(WatcherType::Children));
        assert_eq!(parse_type("data"), Ok(WatcherType::Data));
        assert_eq!(parse_type("any"), Ok(WatcherType::Any));
        assert_eq!(parse_type("persistent"), Ok(WatcherType::Persistent));
        assert_eq!(parse_type("persistent_recursive"), Ok(WatcherType::PersistentRecursive));
        let mode = |name| value_of("watch_mode", name).and_then(watch_mode);
        assert_eq!(mode("persistent"), Ok(AddWatchMode::Persistent));
        assert_eq!(mode("persistent_recursive"), Ok(AddWatchMode::PersistentRecursive));
        assert!(create_mode(-1).is_err() && watch_mode(2).is_err());
        assert!(value_of("create_mode", "none").is_err());
    }
}
