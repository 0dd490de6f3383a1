//! Writes the receipts of the outbox rows whose keys belong to existing jobs.
//!
//! Without a receipt, such a row would create a job if it were relayed again after the key's end.

use pinfold_client::Error;
use tokio::time::Instant;

use super::Submission;
use super::admission::explain_refusal;
use crate::base::bulk::{self, batch_limit};

impl Submission<'_> {
    /// Sends one request for the first jobs in `adopted`.
    pub(super) async fn write_adopted_receipts(&mut self) -> Result<(), Error> {
        let client = &self.client.clone();
        let layout = self.layout;
        let (mut turn, _) = self.sequencer.take_turn(client, layout, None).await?;
        // Receipts must not use the room that accepted jobs need, any more than new jobs may.
        let jobs: Vec<_> = self.adopted.iter().map(|index| &self.items[*index]).collect();
        let admitted =
            turn.admission.admit_to_quota(client, layout, jobs.into_iter(), Instant::now()).await?;
        drop(turn);
        let creator = layout.creator(client).await?;
        let mut bytes = 0;
        let fits = |index: &&usize| {
            bytes += self.row_receipts.size_of(&creator, client, **index);
            bytes <= batch_limit(client)
        };
        let count = self.adopted.iter().take(admitted).take_while(fits).count().max(1);
        let ops = self.row_receipts.ops(&creator, client, self.adopted[..count].iter().copied());
        // If this is repeated after a lost reply, it fails at the first receipt.
        bulk::multi(client, ops).await.map_err(|error| explain_refusal(error, layout))?;
        self.adopted.drain(..count);
        Ok(())
    }
}
