//! Operations that create, delete or copy whole subtrees.

use pinfold_recipes::{copy_tree, delete_tree, ensure_path, put_data};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::{Error, Value};

impl Recipes {
    pub(super) async fn run_tree(&self, verb: &str, mut call: Invocation) -> Result<Value, Error> {
        let path = call.text("path")?;
        match verb {
            "ensure" => ensure_path(&self.session, &path).await?,
            "put" => put_data(&self.session, &path, call.bytes("data")?).await?,
            "delete" => delete_tree(&self.session, &path).await?,
            "copy" => copy_tree(&self.session, &path, &call.text("to")?).await?,
            _ => return Err(not_implemented(&call)),
        }
        Ok(Value::Done)
    }
}
