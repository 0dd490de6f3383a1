//! Builds operations from their names in the API table.

use pinfold_glue::table::API;
use pinfold_glue::{Argument, Error, Op, Request, enumeration};

use crate::Value;
use crate::argument::Arguments;

/// Builds the operation `name` from arguments in the order given by the API table.
pub(crate) fn operation(name: &str, values: Vec<Value>) -> Result<Op, Error> {
    let mut cursor = Arguments::new(values);
    let Some(operation) = API.entry(name) else {
        return request(name, &mut cursor).map(Op::from);
    };
    let arguments = operation.args.iter().map(|arg| cursor.argument(arg));
    Op::recipe(name, arguments.collect::<Result<_, _>>()?)
}

/// Decodes the arguments of an embedded server operation. Returns an empty list if the operation is
/// unknown.
pub(crate) fn server_arguments(name: &str, values: Vec<Value>) -> Result<Vec<Argument>, Error> {
    let mut cursor = Arguments::new(values);
    let operation = API.server_operations.iter().find(|operation| operation.name == name);
    let args = operation.map_or(&[][..], |operation| operation.args);
    args.iter().map(|arg| cursor.argument(arg)).collect()
}

fn request(name: &str, args: &mut Arguments) -> Result<Request, Error> {
    Ok(match name {
        "create" => {
            let path = args.text()?;
            let data = args.data()?;
            let mode = args.int()?;
            let mode = enumeration::create_mode(mode)?;
            Request::Create { path, data, mode, acl: args.acl()?, ttl_ms: args.long()? }
        }
        "delete" => Request::Delete { path: args.text()?, version: args.int()? },
        "exists" => Request::Exists { path: args.text()?, watch: args.boolean()? },
        "get" => Request::GetData { path: args.text()?, watch: args.boolean()? },
        "set" => Request::SetData { path: args.text()?, data: args.data()?, version: args.int()? },
        "get_children" => Request::GetChildren { path: args.text()?, watch: args.boolean()? },
        "get_acl" => Request::GetAcl { path: args.text()? },
        "set_acl" => Request::SetAcl { path: args.text()?, acl: args.acl()?, version: args.int()? },
        "sync" => Request::Sync { path: args.text()? },
        "multi" => Request::Multi { ops: args.multi_ops()? },
        "multi_read" => Request::MultiRead { ops: args.read_ops()? },
        "get_ephemerals" => Request::GetEphemerals { prefix: args.text()? },
        "get_all_children_number" => Request::GetAllChildrenNumber { path: args.text()? },
        "who_am_i" => Request::WhoAmI,
        "add_auth" => {
            Request::AddAuth { scheme: args.text()?, auth: args.data()?.unwrap_or_default() }
        }
        "add_watch" => {
            let path = args.text()?;
            Request::AddWatch { path, mode: enumeration::watch_mode(args.int()?)? }
        }
        "remove_watches" => Request::RemoveWatches { ticket: args.long()?.cast_unsigned() },
        "remove_all_watches" => {
            let path = args.text()?;
            Request::RemoveAllWatches { path, kind: enumeration::watch_type(args.int()?)? }
        }
        "check_watches" => {
            let path = args.text()?;
            Request::CheckWatches { path, kind: enumeration::watch_type(args.int()?)? }
        }
        _ => return Err(Error::invalid_argument(format!("unknown operation {name:?}"))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_session_operation_is_implemented() {
        for operation in API.operations {
            let result = request(operation.name, &mut Arguments::new(Vec::new()));
            let message = result.err().map(|error| error.message).unwrap_or_default();
            assert!(!message.contains("unknown operation"), "{}: {message}", operation.name);
        }
    }
}
