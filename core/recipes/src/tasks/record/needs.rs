//! Matches the needs of a task against the abilities of a worker.
//!
//! Named functions use the same mechanism. A task named `resize` needs the ability `resize()`, and
//! a worker with that function advertises the ability. As a result, a named task only reaches
//! workers that have its function. This works even with masters and workers from releases that do
//! not support named tasks.

/// The suffix that marks an ability as a function. An ability that consists only of this suffix
/// stands for the function that runs unnamed tasks.
const FUNCTION_SUFFIX: &str = "()";

/// Returns the ability that represents the function `name`. Tasks for this function list the same
/// string in their needs.
pub(crate) fn function_ability(name: &str) -> String {
    format!("{name}{FUNCTION_SUFFIX}")
}

/// Returns the function name in a task's needs, or an empty string if the task is unnamed.
pub(crate) fn function_name(needs: &[String]) -> &str {
    needs.iter().find_map(|need| need.strip_suffix(FUNCTION_SUFFIX)).unwrap_or_default()
}

/// Separates the names of functions from the other abilities or needs in a list.
pub(crate) fn split_functions(list: &[String]) -> (Vec<&str>, Vec<&str>) {
    let functions = list.iter().filter_map(|item| item.strip_suffix(FUNCTION_SUFFIX));
    let others = list.iter().filter(|item| !item.ends_with(FUNCTION_SUFFIX));
    (functions.collect(), others.map(String::as_str).collect())
}

/// Returns `true` if `abilities` includes the function that the task needs. A worker that declares
/// no functions is assumed to handle unnamed tasks.
pub(crate) fn has_function(abilities: &[String], needs: &[String]) -> bool {
    let mut functions =
        abilities.iter().filter_map(|item| item.strip_suffix(FUNCTION_SUFFIX)).peekable();
    let name = function_name(needs);
    (name.is_empty() && functions.peek().is_none()) || functions.any(|item| item == name)
}

/// Returns `true` if a worker with these abilities can run a task with these needs.
pub(crate) fn can_run(abilities: &[String], needs: &[String]) -> bool {
    needs.iter().all(|need| abilities.contains(need)) && has_function(abilities, needs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_only_matches_workers_with_its_function() {
        let list = |all: &[&str]| all.iter().map(|item| (*item).to_owned()).collect::<Vec<_>>();
        let (plain, resize) = (list(&["gpu"]), list(&["gpu", "resize()"]));
        assert_eq!((function_name(&plain), function_name(&resize)), ("", "resize"));
        assert_eq!(function_ability("resize"), resize[1]);
        for (abilities, runs_plain, runs_resize) in [
            (&["gpu"][..], true, false),
            (&["gpu", "resize()"], false, true),
            (&["gpu", "mail()", "()"], true, false),
            (&["gpu", "()", "resize()"], true, true),
            (&["()", "resize()"], false, false),
        ] {
            let abilities = list(abilities);
            let actual = (can_run(&abilities, &plain), can_run(&abilities, &resize));
            assert_eq!(actual, (runs_plain, runs_resize), "{abilities:?}");
        }
    }
}
