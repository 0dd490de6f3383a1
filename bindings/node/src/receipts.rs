//! The receipts of one attempt of a task that has `submitOnce`.

use napi_derive::napi;
use pinfold_glue::Receipts;

/// Names the submissions of one attempt. See [`Receipts`] for the methods.
#[napi]
pub struct NativeReceipts {
    inner: Receipts,
}

#[napi]
impl NativeReceipts {
    /// Starts an attempt of the job `parent`.
    #[napi(constructor)]
    pub fn new(parent: String) -> napi::Result<NativeReceipts> {
        let inner = pinfold_glue::receipts(&parent);
        Ok(NativeReceipts { inner: inner.map_err(|it| napi::Error::from_reason(it.message))? })
    }

    /// Returns the name for the next call.
    #[napi]
    pub fn take(
        &mut self,
        name: String,
        key: String,
        payload: String,
        inputs: String,
        after: Vec<String>,
    ) -> String {
        self.inner.take(&name, &key, payload.as_bytes(), &inputs, &after)
    }

    /// Makes the names of a failed submission available again.
    #[napi]
    pub fn give_back(&mut self, names: Vec<String>) {
        self.inner.give_back(&names);
    }
}
