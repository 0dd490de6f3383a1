//! Reads a cache as a sequence of states instead of a sequence of changes.

use pinfold_client::{Client, Error};

use super::{CachedNode, Part, Scope, State, TreeCache};

/// The successive states of a znode's data, or of its list of children.
#[derive(Debug)]
pub struct View<T> {
    cache: TreeCache,
    path: String,
    read: fn(&State, &str) -> T,
    reported: Option<T>,
}

impl View<Option<CachedNode>> {
    /// Starts following the data of the znode at `path`, and waits for the first state.
    ///
    /// # Errors
    /// Returns the errors of [`crate::watch_data`].
    pub async fn of_data(client: &Client, path: &str) -> Result<Self, Error> {
        View::start(client, path, Part::Data, |state, path| state.nodes.get(path).cloned()).await
    }
}

impl View<Vec<String>> {
    /// Starts following the children of the znode at `path`, and waits for the first state.
    ///
    /// # Errors
    /// Returns the errors of [`crate::watch_children`].
    pub async fn of_children(client: &Client, path: &str) -> Result<Self, Error> {
        View::start(client, path, Part::Names, State::children_of).await
    }
}

impl<T: Clone + PartialEq> View<T> {
    async fn start(
        client: &Client,
        path: &str,
        part: Part,
        read: fn(&State, &str) -> T,
    ) -> Result<View<T>, Error> {
        let cache = TreeCache::with_scope(client, path, Scope::Root(part))?;
        super::wait_until_loaded(&cache, client).await?;
        Ok(View { cache, path: path.to_owned(), read, reported: None })
    }

    /// Waits until the state differs from the one that was last returned. This method is cancel
    /// safe.
    ///
    /// # Errors
    /// Returns the error that stopped the cache.
    pub async fn next(&mut self) -> Result<T, Error> {
        let unreported = |state: &mut State| {
            Some((self.read)(state, &self.path)).filter(|now| Some(now) != self.reported.as_ref())
        };
        let state = self.cache.shared.wait_for(unreported).await?;
        Ok(self.reported.insert(state).clone())
    }

    /// Returns the error that stopped the cache, or `None` while it is running.
    pub fn error(&self) -> Option<Error> {
        self.cache.error()
    }
}
