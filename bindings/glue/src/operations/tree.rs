//! Recursive operations that create a path, or delete or copy a subtree.

use pinfold_recipes::{copy_tree, delete_tree, ensure_path, put_data};

use crate::Value;
use crate::api::{Kind, Operation, PATH, arg};
use crate::operations::Entry;
use crate::running::Ordering;

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "tree_ensure",
        doc: "Creates a znode and any missing parents as empty persistent znodes. Existing znodes \
              are left unchanged. You can repeat a call that has failed.",
        args: &[PATH],
        result: "done",
        errors: &["NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        ensure_path(&recipes.session, &call.text("path")?).await?;
        Ok(Value::Done)
    })
    .methods(&["ensure_path"]),
    Operation {
        name: "tree_put",
        doc: "Sets the data of a znode, whatever its version. A missing znode is created as a \
              persistent znode that has the data from the start, so no watcher sees it empty. \
              Missing parents are created empty. A client's overlapping calls for one path take \
              effect in order. Like `{client_set:set}`, the call does not repeat a write whose \
              reply was lost.",
        args: &[PATH, arg("data", Kind::Bytes, "The data to store.")],
        result: "done",
        errors: &["INVALID_ARGUMENT", "NO_AUTH", "NO_CHILDREN_FOR_EPHEMERALS"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        put_data(&recipes.session, &call.text("path")?, call.bytes("data")?).await?;
        Ok(Value::Done)
    })
    .methods(&["put_data"]),
    Operation {
        name: "tree_delete",
        doc: "Deletes a znode and all of its descendants. A subtree of up to 1,000 znodes is \
              deleted atomically if its paths fit into one request, and a larger subtree in \
              several steps. Does nothing if the znode does not exist. The completed steps remain \
              after a crash or an expiry, and you can repeat the call.",
        args: &[PATH],
        result: "done",
        errors: &["INVALID_ARGUMENT", "NO_AUTH", "NOT_EMPTY"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        delete_tree(&recipes.session, &call.text("path")?).await?;
        Ok(Value::Done)
    })
    .methods(&["delete_tree"]),
    Operation {
        name: "tree_copy",
        doc: "Copies a znode and all of its descendants, including their data and ACLs. The \
              destination must not exist, and its missing parents are created. Ephemeral znodes \
              are skipped, and all copies are persistent. A subtree of up to 1,000 znodes is \
              created atomically if it fits into one request, and a larger subtree in several \
              steps. A crash, an expiry or a lost connection can then leave a partial copy. Delete \
              that copy before you repeat the call. A delayed job keeps its due time. If a znode's \
              ACL has a `digest` entry, the client needs the permission `a` there, unless everyone \
              has `cdrw`. Without it, the call fails with `NO_AUTH` and creates nothing.",
        args: &[PATH, arg("to", Kind::Path, "The absolute path of the destination.")],
        result: "done",
        errors: &["INVALID_ARGUMENT", "NODE_EXISTS", "NO_AUTH", "NO_NODE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        copy_tree(&recipes.session, &call.text("path")?, &call.text("to")?).await?;
        Ok(Value::Done)
    })
    .methods(&["copy_tree"]),
];
