//! Operations for leader election.

use std::sync::atomic::{AtomicU64, Ordering};

use pinfold_client as core;
use pinfold_recipes::internal::{self, Losses, OnExpiredClient};
use pinfold_recipes::{ElectionLayout, Leader, LeaderElection, Leadership, Observer};
use pinfold_system::internal::lock;
use tokio::sync::{Mutex, watch};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::operations::lock::participants;
use crate::running::{Held, Resource};
use crate::running::{Recipe, Running};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

/// A candidate that campaigns repeatedly, holding at most one term of leadership at a time.
struct Terms {
    terms: Mutex<pinfold_recipes::Terms>,
    /// Set if the candidate belongs to a call of `run`.
    losses: Option<Mutex<Losses>>,
    /// The handle of the most recent term, or 0 before the first term.
    latest: AtomicU64,
    is_stopping: watch::Sender<bool>,
}

impl Recipe for Terms {
    const DESCRIPTION: &'static str = "a sequence of election terms";

    /// Waits forever, because the candidate emits no events itself. Each term of leadership has its
    /// own handle and emits its own events.
    async fn next(&self) -> Option<RecipeEvent> {
        std::future::pending().await
    }

    async fn end(self) -> Result<(), core::Error> {
        Ok(())
    }
}

/// An observer that reports leader changes without taking part in the election.
struct ElectionObserver(Mutex<Observer>);

impl Recipe for ElectionObserver {
    const DESCRIPTION: &'static str = "an election observer";

    async fn next(&self) -> Option<RecipeEvent> {
        let leader = self.0.lock().await.next().await?;
        let Leader { data, token, .. } = leader.unwrap_or_else(|| Leader {
            data: bytes::Bytes::new(),
            token: 0,
            candidate: String::new(),
        });
        Some(RecipeEvent {
            payload: data,
            token,
            ..RecipeEvent::of(RecipeEventKind::LeaderChanged)
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.0.into_inner().error().map_or(Ok(()), Err)
    }
}

fn record_of(leader: Leader) -> Value {
    let fields = [("data", Field::Bytes(leader.data)), ("token", Field::Long(leader.token))];
    Value::Record(Record::new(fields))
}

impl Recipes {
    pub(super) async fn run_election(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "campaign" => {
                let election = self.candidate(&mut call)?;
                let leadership = election.campaign(call.bytes("data")?).await?;
                Ok(self.register_leadership(ticket, leadership))
            }
            "terms" | "run" => {
                let policy =
                    if verb == "run" { OnExpiredClient::Fail } else { OnExpiredClient::Warn };
                let terms =
                    internal::terms(&self.candidate(&mut call)?, call.bytes("data")?, policy);
                let terms = Terms {
                    terms: Mutex::new(terms),
                    losses: (verb == "run").then(Mutex::default),
                    latest: AtomicU64::new(0),
                    is_stopping: watch::Sender::new(false),
                };
                self.register(ticket, terms);
                Ok(Value::Recipe(ticket))
            }
            "next_term" => {
                let recipe = call.handle()?;
                let terms = self.find::<Terms>(recipe)?;
                terms
                    .wait(recipe, async |terms| self.next_term(ticket, recipe, terms).await)
                    .await?
            }
            "stop" => self.stop_candidate(call.handle()?).await,
            // These two have had their effect in `track_work`.
            "begin_work" | "end_work" => Ok(Value::Done),
            "wait_lost" => {
                let recipe = call.handle()?;
                let term = self.find::<Held>(recipe)?;
                term.wait(recipe, async |held| held.resource.lost().await).await?;
                Ok(Value::Done)
            }
            "log_failure" => {
                internal::log_failed_leader(&call.text("path")?, &call.text("error")?);
                Ok(Value::Done)
            }
            "log_overrun" => {
                if let Some(overrun) = self.with_term(call.handle()?, internal::log_overrun) {
                    overrun.await;
                }
                Ok(Value::Done)
            }
            "end_terms" => {
                let recipe = call.handle()?;
                self.stop_with(recipe, async |terms: Terms| {
                    self.resign(&terms).await;
                    Ok(())
                })
                .await
            }
            "resign" => self.release::<Held>(ticket, call.handle()?).await,
            "leader" => {
                Ok(self.election(&mut call)?.leader().await?.map_or(Value::Null, record_of))
            }
            "candidates" => participants(self.election(&mut call)?.candidates().await),
            "observe" => {
                let observer = self.election(&mut call)?.observe();
                self.register(ticket, ElectionObserver(Mutex::new(observer)));
                Ok(Value::Recipe(ticket))
            }
            "ignore" => self.stop::<ElectionObserver>(call.handle()?).await,
            _ => Err(not_implemented(&call)),
        }
    }

    /// Campaigns for the next term of leadership. This method first resigns the previous term,
    /// because an active term would block the campaign. Returns null once the candidate is stopped.
    async fn next_term(&self, ticket: u64, recipe: u64, terms: &Terms) -> Result<Value, Error> {
        let mut campaigns = terms.terms.lock().await;
        self.resign(terms).await;
        let mut is_stopping = terms.is_stopping.subscribe();
        let campaign = async {
            match &terms.losses {
                Some(losses) => losses.lock().await.next_term(&mut campaigns).await,
                None => campaigns.next().await,
            }
        };
        let leadership = tokio::select! {
            biased;
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => return Ok(Value::Null),
            leadership = campaign => leadership?,
        };
        terms.latest.store(ticket, Ordering::Release);
        let record = self.register_leadership(ticket, leadership);
        // A loop over terms may never report that it has left a term, but a `run` always does.
        if terms.losses.is_some() {
            self.begin_work(ticket, recipe, &[ticket]);
        }
        Ok(record)
    }

    /// Resigns the most recent term if it is still active.
    async fn resign(&self, terms: &Terms) {
        let resign = async |held: Held| {
            if let Resource::Hold(term) = held.resource {
                internal::resign(term).await;
            }
            Ok(())
        };
        // This fails only if the term has already ended.
        let _ = self.stop_with(terms.latest.load(Ordering::Acquire), resign).await;
    }

    /// Ends the campaign, and tells the current term's work to stop without resigning.
    async fn stop_candidate(&self, recipe: u64) -> Result<Value, Error> {
        let terms = self.find::<Terms>(recipe)?.borrow(recipe).await?;
        let term = terms.latest.load(Ordering::Acquire);
        if !terms.is_stopping.send_replace(true)
            && self.with_term(term, internal::dismiss).is_some()
        {
            let lost = RecipeEvent::of(RecipeEventKind::LeadershipLost);
            self.emit(term, RecipeEvent { reason: internal::DISMISSED.to_owned(), ..lost });
        }
        Ok(Value::Done)
    }

    /// Returns `true` if any term of the election at `path` is held.
    pub(crate) fn is_leader(&self, path: &str) -> bool {
        let running = lock(&self.running);
        let mut holds =
            running.values().filter_map(|recipe| recipe.as_any().downcast_ref::<Running<Held>>());
        holds.any(|hold| hold.try_inspect(|held| held.leads(path)) == Some(true))
    }

    /// Registers an acquired leadership under `ticket` and returns its record.
    fn register_leadership(&self, ticket: u64, leadership: Leadership) -> Value {
        let held = Held::new(Resource::Hold(leadership.into()), RecipeEventKind::LeadershipLost);
        let record = held.record(ticket);
        self.register(ticket, held);
        record
    }

    fn election(&self, call: &mut Invocation) -> Result<LeaderElection, Error> {
        let layout = match call.number("layout")? {
            1 => ElectionLayout::CuratorLatch,
            2 => ElectionLayout::CuratorSelector,
            3 => ElectionLayout::Kazoo,
            _ => ElectionLayout::Pinfold,
        };
        Ok(LeaderElection::new(self.session.clone(), &call.text("path")?).with_layout(layout))
    }

    /// Creates an election from the call's arguments, including the candidate's priority.
    fn candidate(&self, call: &mut Invocation) -> Result<LeaderElection, Error> {
        let election = self.election(call)?;
        Ok(match u32::try_from(call.number("priority")?) {
            // Saturate on overflow, and let the recipe reject the out-of-range priority.
            Ok(priority) => election.with_priority(priority.try_into().unwrap_or(u16::MAX)),
            Err(_) => election,
        })
    }
}
