//! Serializes inbox items. Each item is a list that contains an `ItemKind` followed by the item's
//! fields. The TypeScript layer defines `ItemKind`.

use pinfold_glue::Item;

use crate::error;
use crate::value;
use crate::writer::Writer;

pub(crate) fn write(writer: &mut Writer<'_>, item: &Item) {
    match item {
        Item::Reply { ticket, result: Ok(result) } => {
            value::write(writer.list(3).int(0).number(*ticket), result);
        }
        Item::Reply { ticket, result: Err(cause) } => {
            error::write(writer.list(3).int(1).number(*ticket), cause);
        }
        Item::Watch { watch, event } => {
            writer.list(5).int(2).number(*watch);
            writer.int(event.kind as i32).text(&event.path).long(event.zxid);
        }
        Item::State(state) => {
            writer.list(2).int(3).int(*state as i32);
        }
        Item::Recipe { recipe, event } => {
            let length = 11 + usize::from(event.error.is_some());
            writer.list(length).int(4).number(*recipe).int(event.kind as i32);
            writer.text(&event.job).text(&event.worker).bytes(&event.payload);
            writer.number(event.attempt.into()).long(event.token);
            writer.text(&event.reason).text(&event.path).text(&event.item);
            if let Some(cause) = &event.error {
                error::write(writer, cause);
            }
        }
        Item::Closed => {
            writer.list(1).int(5);
        }
    }
}
