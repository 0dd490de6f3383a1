//! Decodes client and server options, which Kotlin passes in the order given by the API table.

use pinfold_glue::table::API;
use pinfold_glue::{Error, Options, ServerOptions};

use crate::Value;
use crate::argument::Arguments;

pub(crate) fn client_options(hosts: String, values: Vec<Value>) -> Result<Options, Error> {
    let arguments = &mut Arguments::new(values);
    let mut options = Options::new(hosts);
    // Kotlin has no liveness check. A dedicated thread drains the inbox and runs no user code, so
    // its activity does not show whether the application is responsive.
    for arg in API.options.iter().filter(|arg| !["hosts", "host_silence_ms"].contains(&arg.name)) {
        options.set(arg.name, arguments.argument(arg)?)?;
    }

    // `from_env` follows the options of the table.
    if arguments.boolean()? { options.with_process_environment() } else { Ok(options) }
}

pub(crate) fn server_options(values: Vec<Value>) -> Result<ServerOptions, Error> {
    let arguments = &mut Arguments::new(values);
    Ok(ServerOptions {
        listen: arguments.text_or_null()?,
        data_dir: arguments.text_or_null()?,
        tick_time_ms: arguments.unsigned("tick_time_ms")?,
        properties: arguments.each(|arguments| Ok((arguments.text()?, arguments.text()?)))?,
    })
}
