//! The endpoints that describe elections, locks, semaphores, groups and partitioners.
//!
//! They can examine every ephemeral znode, so they must run on a blocking thread.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::Error;
use pinfold_proto::path;
use pinfold_recipes::internal::holders::{Entry, Item, Kind, Partition, Recipe, Role};
use pinfold_recipes::internal::inspect::TreeReader;
use serde_json::{Value, json};

use super::permissions::ConsoleUser;
use super::queries::client_address;
use super::queues::{bad_request, http_error, optional, required};
use super::{CallerTree, Console, HttpError};
use crate::admin::commands::Query;
use crate::admin::recipes::{is_in_job_queue, recipes_at, scan};
use crate::shared::Shared;

/// The maximum number of recipes in the list, and of entries in the details of one.
const MAX_ROWS: usize = 500;
/// The maximum number of holders that the list names for one recipe.
const MAX_NAMED_HOLDERS: usize = 2;
/// The maximum number of items in the details of a partitioner.
const MAX_ITEMS: usize = 10_000;
/// The maximum number of bytes of an entry's data.
const MAX_DATA_BYTES: usize = 200;

/// A function that serves one endpoint.
pub(super) type HolderQuery = fn(&Console, &Query, &ConsoleUser) -> Result<Value, HttpError>;

/// How much a recipe needs an operator. The list starts with the smallest value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Vacant,
    Unsettled,
    /// The time at which the first waiter joined.
    WaitingSince(i64),
    Calm,
}

impl Urgency {
    fn of(recipe: &Recipe) -> Urgency {
        match &recipe.partition {
            Some(partition) if partition.is_settled() == Some(false) => Urgency::Unsettled,
            Some(partition) if partition.items.iter().any(Item::is_moving) => Urgency::Unsettled,
            None if recipe.entries.is_empty() => Urgency::Vacant,
            _ => waiting_since(recipe).map_or(Urgency::Calm, Urgency::WaitingSince),
        }
    }
}

/// The scan's findings for one path.
#[derive(Default)]
struct Candidate {
    contenders: usize,
    /// Whether the path may be vacant or unsettled.
    can_be_unhealthy: bool,
}

/// Reads recipes for one caller.
struct HolderView<'a> {
    shared: &'a Shared,
    user: &'a ConsoleUser,
    tree: CallerTree<'a>,
    /// The recipes that the server remembers, even if they have no clients.
    remembered: BTreeSet<(Kind, String)>,
}

/// Returns the most urgent recipes that the caller may see, and whose path contains `filter`.
pub(super) fn list(
    console: &Console,
    query: &Query,
    user: &ConsoleUser,
) -> Result<Value, HttpError> {
    let view = HolderView::new(console, user);
    let mut rows = Vec::new();
    for (path, candidate) in view.candidates(optional(query, "filter").unwrap_or_default()) {
        // Most paths have one holder. Those come last, so only the first of them need to be read.
        let is_calm = !candidate.can_be_unhealthy && candidate.contenders < 2;
        if (is_calm && rows.len() > MAX_ROWS)
            || !view.tree.is_discoverable(&path)
            || is_in_job_queue(view.shared, &path)
            || user.is_hidden(&view.shared.state(), &path)
        {
            continue;
        }
        let recipes = view.read(&path).unwrap_or_default();
        rows.extend(recipes.into_iter().map(|recipe| (Urgency::of(&recipe), recipe)));
    }

    rows.sort_by_key(|(urgency, _)| *urgency);
    let recipes: Value = rows.iter().take(MAX_ROWS).map(|(_, row)| view.summary(row)).collect();
    Ok(json!({ "recipes": recipes, "more": rows.len() > MAX_ROWS, "now_ms": view.tree.now_ms() }))
}

/// Returns the entries and the items of the recipes at `path`.
pub(super) fn details(
    console: &Console,
    query: &Query,
    user: &ConsoleUser,
) -> Result<Value, HttpError> {
    let path = required(query, "path")?;
    path::validate(path).map_err(|error| bad_request(error.to_string()))?;
    let view = HolderView::new(console, user);
    let recipes = view.read(path).map_err(|error| http_error(&error))?;
    let recipes: Value = recipes.iter().map(|recipe| view.details(recipe)).collect();
    Ok(json!({ "recipes": recipes, "now_ms": view.tree.now_ms() }))
}

impl<'a> HolderView<'a> {
    fn new(console: &'a Console, user: &'a ConsoleUser) -> HolderView<'a> {
        let shared = &*console.shared;
        let tree = CallerTree { shared, ids: &user.ids };
        HolderView { shared, user, tree, remembered: console.recipes.exported() }
    }

    fn candidates(&self, filter: &str) -> BTreeMap<String, Candidate> {
        let mut candidates = BTreeMap::<String, Candidate>::new();
        scan(self.shared, |kind, path| {
            if path.contains(filter) {
                let candidate = candidates.entry(path.to_owned()).or_default();
                candidate.contenders += usize::from(kind != Kind::Group);
                candidate.can_be_unhealthy |= kind == Kind::Partitioner;
            }
        });
        for (_, path) in self.remembered.iter().filter(|(_, path)| path.contains(filter)) {
            candidates.entry(path.clone()).or_default().can_be_unhealthy = true;
        }
        candidates
    }

    fn read(&self, path: &str) -> Result<Vec<Recipe>, Error> {
        let mut recipes = recipes_at(&self.tree, path)?;
        if recipes.iter().all(|recipe| recipe.kind != Kind::Election)
            && self.remembered.contains(&(Kind::Election, path.to_owned()))
            && self.tree.get(path)?.is_some()
        {
            recipes.push(Recipe::new(path, Kind::Election, Vec::new()));
        }
        Ok(recipes)
    }

    fn summary(&self, recipe: &Recipe) -> Value {
        let holders = || recipe.entries.iter().filter(|entry| entry.holds());
        let named = holders().take(MAX_NAMED_HOLDERS).map(|entry| self.entry(entry));
        json!({
            "path": recipe.path,
            "kind": recipe.kind.as_str(),
            "permits": recipe.permits,
            "clients": recipe.entries.len(),
            "holder_count": holders().count(),
            "holders": named.collect::<Value>(),
            "waiting_since_ms": waiting_since(recipe),
            "partition": recipe.partition.as_ref().map(partition_summary),
        })
    }

    fn details(&self, recipe: &Recipe) -> Value {
        let mut details = self.summary(recipe);
        let entries = recipe.entries.iter().take(MAX_ROWS);
        details["entries"] = entries.map(|entry| self.entry(entry)).collect();
        let Some(Partition { items, .. }) = &recipe.partition else { return details };

        let mut shares = BTreeMap::<&str, usize>::new();
        for item in items {
            *shares.entry(&item.owner).or_default() += 1;
        }
        details["shares"] = shares.into_iter().map(|share| json!(share)).collect();
        let (moving, resting): (Vec<_>, Vec<_>) = items.iter().partition(|item| item.is_moving());
        details["items"] = moving.into_iter().chain(resting).take(MAX_ITEMS).map(item).collect();
        details
    }

    /// Describes an entry whose znode the caller has read, which entitles it to the client's name.
    fn entry(&self, entry: &Entry) -> Value {
        let (role, id, capacity) = match &entry.role {
            Role::Holder => ("holder", None, None),
            Role::Reader => ("reader", None, None),
            Role::Waiter => ("waiter", None, None),
            Role::Member { id, capacity } => ("member", Some(id), Some(capacity)),
        };
        // Only those who may open the Sessions page learn addresses.
        let address = (!self.user.is_team())
            .then(|| client_address(self.shared, &self.shared.state(), entry.session));
        json!({
            "path": entry.path,
            "role": role,
            "id": id,
            "capacity": capacity,
            "session": format!("{:#x}", entry.session),
            "client": self.shared.session_names.name(entry.session).as_deref(),
            "address": address,
            // A token can exceed the integers of JavaScript.
            "token": entry.token.to_string(),
            "joined_ms": entry.joined_ms,
            "data": String::from_utf8_lossy(&entry.data[..entry.data.len().min(MAX_DATA_BYTES)]),
        })
    }
}

fn waiting_since(recipe: &Recipe) -> Option<i64> {
    let waiters = recipe.entries.iter().filter(|entry| entry.role == Role::Waiter);
    waiters.map(|entry| entry.joined_ms).min()
}

fn partition_summary(partition: &Partition) -> Value {
    json!({
        "even": partition.is_even,
        "lists_differ": partition.lists_differ,
        "all_owned": partition.all_owned,
        "owned": partition.items.len(),
        "moving": partition.items.iter().filter(|item| item.is_moving()).count(),
    })
}

fn item(item: &Item) -> Value {
    json!({
        "item": item.name,
        "owner": item.owner,
        "target": item.target,
        "token": item.token.to_string(),
        "claimed_ms": item.claimed_ms,
    })
}
