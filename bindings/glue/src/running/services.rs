//! Remembers the workers and masters that a client has started, so that stopping one that has
//! already ended can succeed, while any other invalid handle is still an error.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Mutex;

use futures::future::{BoxFuture, FutureExt, OptionFuture, Shared};
use pinfold_system::internal::lock;
use tokio::sync::watch;

use super::recipe::Recipe;
use crate::error::code;
use crate::{Error, Value};

/// The number of workers and masters beyond which the oldest one that has ended is forgotten.
const MAX_SERVICES: usize = 1_024;

/// The workers and masters of one client, by handle.
#[derive(Default)]
pub(crate) struct Services(Mutex<BTreeMap<u64, Service>>);

struct Service {
    kind: TypeId,
    has_ended: watch::Sender<bool>,
    /// The return of a worker's jobs, once it has begun.
    returning: Option<Shared<BoxFuture<'static, ()>>>,
}

impl Services {
    pub(crate) fn add<T: Recipe>(&self, recipe: u64) {
        let mut services = lock(&self.0);
        if services.len() >= MAX_SERVICES
            && let Some((&oldest, _)) =
                services.iter().find(|(_, service)| *service.has_ended.borrow())
        {
            services.remove(&oldest);
        }
        let has_ended = watch::Sender::new(false);
        services.insert(recipe, Service { kind: TypeId::of::<T>(), has_ended, returning: None });
    }

    /// Records the end of a recipe. Does nothing if it is not a worker or a master.
    pub(crate) fn record_end(&self, recipe: u64) {
        if let Some(service) = lock(&self.0).get(&recipe) {
            service.has_ended.send_replace(true);
        }
    }

    /// Makes every call that stops a worker wait for `returning`. If a signal cancels the first
    /// call, the next one must not let the application close the session during the return.
    pub(crate) fn record_return(&self, recipe: u64, returning: BoxFuture<'static, ()>) {
        if let Some(service) = lock(&self.0).get_mut(&recipe) {
            service.returning.get_or_insert_with(|| returning.shared());
        }
    }

    /// Runs `stop`, and waits until the recipe has ended. Succeeds even if `stop` finds that the
    /// recipe has already ended or that another call is stopping it.
    pub(crate) async fn stop<T: Recipe>(
        &self,
        recipe: u64,
        stop: impl Future<Output = Result<Value, Error>>,
    ) -> Result<Value, Error> {
        let Some(mut has_ended) = self.subscribe::<T>(recipe) else { return stop.await };
        if let Err(error) = stop.await
            && error.code != code::INVALID_HANDLE
        {
            return Err(error);
        }
        // The wait fails only if the recipe has been forgotten, which happens after it has ended.
        drop(has_ended.wait_for(|has_ended| *has_ended).await);
        let returning = lock(&self.0).get(&recipe).and_then(|service| service.returning.clone());
        OptionFuture::from(returning).await;
        Ok(Value::Done)
    }

    fn subscribe<T: Recipe>(&self, recipe: u64) -> Option<watch::Receiver<bool>> {
        let services = lock(&self.0);
        let service = services.get(&recipe).filter(|service| service.kind == TypeId::of::<T>())?;
        Some(service.has_ended.subscribe())
    }
}
