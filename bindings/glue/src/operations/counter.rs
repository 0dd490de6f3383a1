//! Operations on counters.

use std::sync::Arc;

use pinfold_recipes::Counter;

use crate::api::{Kind, Operation, PATH, arg};
use crate::invocation::Invocation;
use crate::operations::Entry;
use crate::running::{Ordering, Recipes};
use crate::{Error, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "counter_get",
        doc: "Returns the value of the counter. A counter that has never been changed is 0.",
        args: &[PATH],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Number(recipes.counter(&mut call)?.get().await?))
    }),
    Operation {
        name: "counter_add",
        doc: "Adds to the counter and returns the new value. The addition is applied exactly once, \
              even if a response is lost. An update that has three conflicts in a row acquires a \
              lock, for which all updates then queue, so that a nearby client cannot starve a \
              distant one. If the process crashes with that lock, other updates wait until its \
              session expires.",
        args: &[PATH, arg("addend", Kind::I64, "The amount to add. A negative amount subtracts.")],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        Ok(Value::Number(recipes.counter(&mut call)?.add(call.number("addend")?).await?))
    }),
    Operation {
        name: "counter_set",
        doc: "Sets the counter, regardless of its current value.",
        args: &[PATH, arg("number", Kind::I64, "The new value.")],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        recipes.counter(&mut call)?.set(call.number("number")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "counter_compare_and_set",
        doc: "Sets the counter if its current value equals `expected`. Returns whether the counter \
              was set.",
        args: &[
            PATH,
            arg("expected", Kind::I64, "The value that the counter must currently have."),
            arg("number", Kind::I64, "The new value."),
        ],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let expected = call.number("expected")?;
        let number = call.number("number")?;
        Ok(Value::Bool(recipes.counter(&mut call)?.compare_and_set(expected, number).await?))
    }),
];

impl Recipes {
    fn counter(&self, call: &mut Invocation) -> Result<Arc<Counter>, Error> {
        Ok(self
            .counters
            .get_or_create(call.text("path")?, |path| Counter::new(self.session.clone(), path)))
    }
}
