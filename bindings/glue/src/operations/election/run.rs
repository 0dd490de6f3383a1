//! The private operations with which a binding runs a leader's work.

use std::sync::atomic::Ordering::Acquire;

use pinfold_recipes::internal::{self, Losses, OnExpiredClient};

use super::{LAYOUT, PRIORITY, Terms};
use crate::api::{Kind, Operation, PATH, arg};
use crate::operations::{Entry, HANDLE, PARTICIPANT_DATA};
use crate::running::{Held, Ordering};
use crate::{RecipeEvent, RecipeEventKind, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "election_run",
        doc: "Returns a handle like `election_terms`, which never leads with an expired client.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, call| {
        recipes.start_terms(call, OnExpiredClient::Fail, Some(Losses::default()))
    }),
    Operation {
        name: "election_stop",
        doc: "Makes `election_next_term` return null. The current term reports a loss, but keeps \
              its znode until it is resigned.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let terms = recipes.find::<Terms>(recipe)?.borrow(recipe).await?;
        let term = terms.latest.load(Acquire);
        if !terms.is_stopping.send_replace(true)
            && recipes.with_term(term, internal::dismiss).is_some()
        {
            let lost = RecipeEvent::of(RecipeEventKind::LeadershipLost);
            recipes.emit(term, RecipeEvent { reason: internal::DISMISSED.to_owned(), ..lost });
        }
        Ok(Value::Done)
    }),
    Operation {
        name: "election_begin_work",
        doc: "Keeps a closing client from releasing a term until `election_end_work`. A term of \
              `election_run` needs neither operation.",
        args: &[HANDLE],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |_, _| Ok(Value::Done))
    .tracks_work(|recipes, ticket, call| {
        recipes.begin_work(ticket, 0, &[call.peek_handle("recipe")]);
        false
    }),
    Operation {
        name: "election_end_work",
        doc: "Reports that work has ended. This has its effect even if it fails with `CLOSED`.",
        args: &[arg("work", Kind::I64, "The ticket of `election_begin_work`.")],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |_, _| Ok(Value::Done))
    .tracks_work(|recipes, _, call| recipes.end_work(call.peek_handle("work"))),
    Operation {
        name: "election_wait_lost",
        doc: "Waits until a term's work must stop.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        recipes.find::<Held>(recipe)?.wait(recipe, async |held| held.resource.lost().await).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "election_log_failure",
        doc: "Logs that an error of the leader's work ends the run.",
        args: &[PATH, arg("error", Kind::Text, "The text of the error.")],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |_, mut call| {
        internal::log_failed_leader(&call.text("path")?, &call.text("error")?);
        Ok(Value::Done)
    }),
    Operation {
        name: "election_log_overrun",
        doc: "Logs an error some time after a term has ended. Cancel it when the work returns.",
        args: &[HANDLE],
        result: "done",
        errors: &["CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        if let Some(overrun) = recipes.with_term(call.handle()?, internal::log_overrun) {
            overrun.await;
        }
        Ok(Value::Done)
    }),
];
