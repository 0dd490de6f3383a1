//! Operations for leader election.

pub(crate) mod run;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

use pinfold_client as core;
use pinfold_recipes::internal::{self, Losses, OnExpiredClient};
use pinfold_recipes::{ElectionLayout, Leader, LeaderElection, Leadership, Observer};
use pinfold_system::internal::lock;
use tokio::sync::{Mutex, watch};

use super::lock::participants;
use crate::api::{Arg, Default as DefaultValue, Kind, Operation, PATH, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, PARTICIPANT_DATA};
use crate::running::{Held, Ordering, Recipe, Recipes, Resource, Running};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

const LAYOUT: Arg = opt(
    "layout",
    Kind::ElectionLayout,
    DefaultValue::Variant("pinfold"),
    "The naming scheme for the candidates' znodes. Use another library's layout to share the \
     election with clients of that library.",
);

const PRIORITY: Arg = opt(
    "priority",
    Kind::I32,
    DefaultValue::Number(-1),
    "The priority of this candidate, from 0 to 999. The default counts as 0. When leadership \
     becomes vacant, the waiting candidate with the highest priority is elected. Only the \
     `pinfold` layout supports priorities.",
);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "election_campaign",
        doc: "Joins the election and waits until this client becomes the leader. Cancelling the \
              call withdraws the candidate.{events: If leadership is lost, the {loss:returned \
              handle emits a `leadership_lost` event} before the server can expire the session.}",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let leadership = recipes.candidate(&mut call)?.campaign(call.bytes("data")?).await?;
        Ok(recipes.register_leadership(call.ticket, leadership))
    }),
    Operation {
        name: "election_resign",
        doc: "Resigns leadership so that the next candidate can become the leader. If leadership \
              has been lost, the first call fails with `CLAIM_LOST`.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.release::<Held>(call.ticket, call.handle()?).await
    })
    .methods(&["Leadership.resign"])
    .ends_handle(),
    Operation {
        name: "election_terms",
        doc: "Returns a handle for campaigning repeatedly with `election_next_term`. The handle \
              survives session expiry, and each term starts with a new candidacy.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, call| {
        recipes.start_terms(call, OnExpiredClient::Warn, None)
    }),
    Operation {
        name: "election_next_term",
        doc: "Resigns the previous term if it is still active, rejoins the election and waits \
              until this process becomes the leader.{events: As with `election_campaign`, the \
              {loss:returned handle emits a `leadership_lost` event} if the term is lost.} Use \
              `hold_write` for writes during the term, because the term may belong to a different \
              session than the client's.",
        args: &[HANDLE],
        result: "hold",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let next_term = async |terms: &Terms| recipes.next_term(call.ticket, recipe, terms).await;
        recipes.find::<Terms>(recipe)?.wait(recipe, next_term).await?
    })
    .tracks_work(|recipes, _, call| recipes.end_works_of(call.peek_handle("recipe")))
    .without_method(),
    Operation {
        name: "election_end_terms",
        doc: "Resigns the current term and withdraws from the election.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let end = async |terms: Terms| {
            recipes.resign(&terms).await;
            Ok(())
        };
        recipes.stop_with(call.handle()?, end).await
    })
    .tracks_work(|recipes, _, call| recipes.end_works_of(call.peek_handle("recipe")))
    .without_method()
    .ends_handle(),
    Operation {
        name: "election_leader",
        doc: "Returns the current leader, or {null} if there is no leader.",
        args: &[PATH, LAYOUT],
        result: "nullable_leader",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(recipes.election(&mut call)?.leader().await?.map_or(Value::Null, record_of))
    }),
    Operation {
        name: "election_candidates",
        doc: "Returns the leader, followed by the waiting candidates in order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        participants(recipes.election(&mut call)?.candidates().await)
    }),
    Operation {
        name: "election_observe",
        doc: "Starts observing the election.{events: The returned {handle} {emits} a \
              `leader_changed` event for the current leader and for each later change.} A change \
              replaces an earlier one that has not been delivered, so a slow observer skips to the \
              latest leader.",
        args: &[PATH, LAYOUT],
        result: "recipe",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let observer = recipes.election(&mut call)?.observe();
        Ok(recipes.register(call.ticket, ElectionObserver(Mutex::new(observer))))
    })
    .needs_listener(),
    Operation {
        name: "election_ignore",
        doc: "Stops observing the election.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop::<ElectionObserver>(call.handle()?).await
    })
    .methods(&["Observer.close"])
    .in_node(&["EventStream.close"])
    .ends_handle(),
];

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
    /// Registers a candidate. `losses` is set if it belongs to a call of `run`.
    fn start_terms(
        &self,
        mut call: Invocation,
        policy: OnExpiredClient,
        losses: Option<Losses>,
    ) -> Result<Value, Error> {
        let terms = internal::terms(&self.candidate(&mut call)?, call.bytes("data")?, policy);
        let terms = Terms {
            terms: Mutex::new(terms),
            losses: losses.map(Mutex::new),
            latest: AtomicU64::new(0),
            is_stopping: watch::Sender::new(false),
        };
        Ok(self.register(call.ticket, terms))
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
        terms.latest.store(ticket, Release);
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
        let _ = self.stop_with(terms.latest.load(Acquire), resign).await;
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
