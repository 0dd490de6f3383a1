//! Values that the recipes attach to a session or to a client.

use std::any::Any;
use std::sync::{Arc, Mutex};

use pinfold_system::internal::lock;

/// A set of shared values, with at most one of each type.
#[derive(Default)]
pub(crate) struct Locals(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl Locals {
    /// Returns the value of type `T`, which is created on first use.
    pub(crate) fn get<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut locals = lock(&self.0);
        let found = locals.iter().find(|local| local.is::<T>());
        found.and_then(|local| Arc::clone(local).downcast().ok()).unwrap_or_else(|| {
            let local = Arc::<T>::default();
            locals.push(local.clone());
            local
        })
    }
}
