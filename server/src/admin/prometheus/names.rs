//! The names, by Prometheus's conventions, of the `mntr` metrics that only exist in Pinfold.

use crate::statistics::exposition::Family;

/// Returns the conventional name of a metric, or `None` if the metric is one of ZooKeeper's.
pub(super) fn conventional(name: &str) -> Option<Family> {
    let (name, help) = match name {
        "data_bytes" => ("pinfold_data_bytes", "Memory of the znodes."),
        "data_bytes_limit" => ("pinfold_data_limit_bytes", "Limit on the memory of the znodes."),
        "missing_voters" => ("pinfold_missing_voters", "Configured voters that do not vote."),
        "partial_request_bytes" => {
            ("pinfold_partial_request_bytes", "Memory of incomplete requests.")
        }
        "partial_request_bytes_limit" => {
            ("pinfold_partial_request_limit_bytes", "Limit on the memory of incomplete requests.")
        }
        "reads_rejected" => ("pinfold_rejected_reads_total", "Reads with too large a response."),
        "repair_count" => ("pinfold_repairs_total", "Repairs of damaged or missing files."),
        "reserved_file_descriptor_count" => {
            ("pinfold_reserved_fds", "File descriptors that clients cannot use.")
        }
        "slow_clients_closed" => {
            ("pinfold_closed_slow_clients_total", "Clients closed for unread output.")
        }
        "stalled" => ("pinfold_stalled", "Whether writes have stalled, as on a hung disk."),
        "stalled_requests_closed" => (
            "pinfold_closed_stalled_requests_total",
            "Clients closed for stalling within a request.",
        ),
        "unread_bytes" => {
            ("pinfold_unread_bytes", "Memory of the output that clients have not read.")
        }
        "unread_bytes_limit" => {
            ("pinfold_unread_limit_bytes", "Limit on the memory of unread output.")
        }
        "watch_bytes" => ("pinfold_watch_bytes", "Memory of the watches."),
        "watch_bytes_limit" => ("pinfold_watch_limit_bytes", "Limit on the memory of the watches."),
        "watches_rejected" => ("pinfold_rejected_watches_total", "Watches refused at a limit."),
        "writes_rejected" => {
            ("pinfold_rejected_writes_total", "Writes refused at the limit on data.")
        }
        _ => return None,
    };
    Some(Family(name, help))
}
