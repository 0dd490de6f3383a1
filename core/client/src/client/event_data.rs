//! Watches whose events carry the data of a created node, which saves the read that would follow.

use pinfold_proto::{AddWatchMode, Stat};

use super::convert::to_exists;
use crate::{Client, Error, Request, Watch};

#[doc(hidden)]
impl Client {
    /// Sets a persistent watch like [`Client::add_watch`], for use with [`Watch::next_with_data`].
    ///
    /// The caller must read any data that an event lacks. Only Pinfold sends data, only for small
    /// nodes, and only on the connection that has set the watch.
    pub fn add_watch_with_data(
        &self,
        path: &str,
        mode: AddWatchMode,
    ) -> impl Future<Output = Result<Watch, Error>> + Send + use<> {
        let request = Request::AddWatch { path: path.to_owned(), mode };
        let (pending, watch) = self.watch_with_data(request, |_| Some(()), true);
        async move { pending.await.map(|()| watch) }
    }

    /// Sets a one-shot watch like [`Client::exists_watch`], whose event can carry data like those
    /// of [`Client::add_watch_with_data`].
    pub fn exists_watch_with_data(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<(Option<Stat>, Watch), Error>> + Send + use<> {
        let request = Request::Exists { path: path.to_owned(), watch: true };
        let (pending, watch) = self.watch_with_data(request, to_exists, true);
        async move { Ok((pending.await?, watch)) }
    }
}
