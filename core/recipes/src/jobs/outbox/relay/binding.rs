//! Keeps other servers from taking the rows of an outbox.
//!
//! A worker of permanent servers *binds* its App's rows to the random ID in `<root>/outbox/id`,
//! with a row of the table. A relay whose queue has another ID, or none, then takes nothing. A
//! worker that may not insert the row converts its first relayed one. Temporary servers bind
//! nothing, and take no row from a table that has any mark of permanent ones.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use pinfold_client::ErrorCode::NodeExists;
use pinfold_client::internal::{TEMPORARY, has_capability};
use pinfold_client::{Client, CreateMode, Error};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use super::Relay;
use crate::base::session::{ErrorClass, classify, unique_id};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::outbox::query::Query;
use crate::jobs::outbox::sql::binding_id;

/// The time between two checks of the binding, which a migration can delete.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The time at which a session was last allowed to relay each root and outbox.
#[derive(Default)]
struct Checks(Mutex<HashMap<(String, String), Instant>>);

/// The progress of a worker in binding its table. A caller that relays its own rows has none.
#[derive(Default)]
pub(super) struct Binding {
    checked_at: Option<Instant>,
    /// The ID of the queue, if the next relayed row must become the binding.
    needs_row: Option<String>,
    has_named_copies: bool,
}

/// The answer to [`Query::CountMarks`].
struct Marks {
    count: u64,
    copies: Option<String>,
    bound: Option<String>,
}

impl Relay {
    /// Fails if relaying would take jobs that were committed for other servers.
    pub(super) async fn check_ownership(&self) -> Result<(), String> {
        let (client, layout) = self.queue.session();
        let checks = client.session_local::<Checks>();
        let outbox = (layout.root().to_owned(), self.table.clone());
        if lock(&checks.0).get(&outbox).is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        // Permanent servers can take a table from temporary ones at any moment.
        if self.check_now(&client, &layout).await?.is_some() {
            lock(&checks.0).insert(outbox, Instant::now());
        }
        Ok(())
    }

    /// Checks the table. Returns its marks, unless the servers are temporary.
    async fn check_now(&self, client: &Client, layout: &Layout) -> Result<Option<Marks>, String> {
        let is_temporary = has_capability(client, TEMPORARY).await.map_err(text)?;
        let marks = self.read_marks().await?;
        // Outboxes with the same table name have a suffix, such as ` (2)`.
        let table = self.table.split(" (").next().unwrap_or_default();
        if is_temporary && marks.count > 0 {
            return Err(format!(
                "this server is temporary, and permanent servers use the table, so their jobs \
                 would be lost; use a database of your own, or if this is one, drop any view or \
                 table {table}_in_use, and run: DELETE FROM {table} WHERE queue = ''"
            ));
        }
        if marks.bound.is_some() && marks.bound != read_id(client, layout).await.map_err(text)? {
            return Err(format!(
                "the table is bound to other servers, which would lose its jobs; use a database \
                 of your own, or if these servers replace the others, run: DELETE FROM {table} \
                 WHERE id = '{}'",
                binding_id(layout.root())
            ));
        }
        Ok((!is_temporary).then_some(marks))
    }

    async fn read_marks(&self) -> Result<Marks, String> {
        let counted = self.database.run(Query::CountMarks).await?.pop();
        let mut row = counted.ok_or("the database returned no count")?;
        let count = row.number().unwrap_or(0);
        Ok(Marks { count, copies: row.optional_text(), bound: row.optional_text() })
    }

    /// Binds the table if the servers are permanent and it is free, and fails if it is not theirs.
    pub(super) async fn bind(&self, binding: &mut Binding) -> Result<(), String> {
        let (client, layout) = self.queue.session();
        if binding.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL)
            || has_capability(&client, TEMPORARY).await.map_err(text)?
        {
            return Ok(());
        }
        let Some(marks) = self.check_now(&client, &layout).await? else { return Ok(()) };
        if let Some(schemas) = marks.copies.filter(|_| !binding.has_named_copies) {
            binding.has_named_copies = true;
            tracing::warn!(
                table = self.table,
                schemas,
                "this worker does not relay the outbox tables in these schemas; name the outbox \
                 SCHEMA.TABLE if the search path of your connections differs"
            );
        }

        binding.needs_row = None;
        if marks.bound.is_none() {
            match ensure_id(&client, &layout).await {
                Ok(id) => {
                    drop(self.database.run(Query::Bind(id.clone())).await);
                    let marks = self.check_now(&client, &layout).await?;
                    binding.needs_row = marks.filter(|marks| marks.bound.is_none()).map(|_| id);
                }
                // A full queue must not keep rows from moving.
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    tracing::debug!(%error, table = self.table, "cannot bind the outbox");
                }
                Err(error) => return Err(text(error)),
            }
        }
        binding.checked_at = Some(Instant::now());
        Ok(())
    }

    /// Binds the table with the submitted row `id`, if that is the only way.
    pub(super) async fn bind_with_row(&self, binding: &mut Binding, id: &str) {
        let Some(queue) = binding.needs_row.take() else { return };
        if self.database.run(Query::BindWithRow { id: id.to_owned(), queue }).await.is_err()
            && self.read_marks().await.is_ok_and(|marks| marks.bound.is_some())
        {
            // Another relay has been faster, and may have other servers.
            binding.checked_at = None;
        }
    }
}

fn text(error: Error) -> String {
    error.to_string()
}

/// Returns the ID of the queue, if it has one.
async fn read_id(client: &Client, layout: &Layout) -> Result<Option<String>, Error> {
    // A worker of another server may just have created it.
    let synced = client.sync(layout.root());
    let found = none_if_missing(client.get(&layout.outbox_id()).await)?;
    none_if_missing(synced.await)?;
    Ok(found.map(|(data, _)| String::from_utf8_lossy(&data).into_owned()))
}

/// Returns the ID of the queue, after creating one if it has none.
async fn ensure_id(client: &Client, layout: &Layout) -> Result<String, Error> {
    loop {
        if let Some(id) = read_id(client, layout).await? {
            return Ok(id);
        }
        layout.creator(client).await?.create_path(client, &layout.outbox()).await?;
        let creator = layout.control_creator(client).await?;
        let id = unique_id(client).into();
        match creator.create(client, &layout.outbox_id(), id, CreateMode::Persistent).await {
            Err(error) if !error.is(NodeExists) => return Err(error),
            _ => {}
        }
    }
}
