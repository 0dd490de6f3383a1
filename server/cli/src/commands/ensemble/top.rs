//! `pinfold top`, which polls each server with `srvr` and prints its load.

use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use pinfold_client::Client;
use serde_json::json;
use tokio::time::Instant;

use super::servers::{Server, ServerList};
use crate::commands::session::Session;
use crate::commands::text::{self, write_stdout};
use crate::commands::{Failure, parse_duration};

/// Arguments of `top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Sets the refresh interval.
    #[arg(long, default_value = "2s", value_name = "TIME", value_parser = parse_duration)]
    every: Duration,
    /// Exits after this many refreshes [default: never].
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Prints JSON, one object per server and refresh.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

/// The metrics that a server reports in response to `srvr`.
#[derive(Clone, Debug, Default, PartialEq)]
struct Metrics {
    mode: String,
    received: u64,
    clients: u64,
    outstanding: u64,
    /// The request latency in milliseconds, formatted as `min/avg/max`.
    latency: String,
    znodes: u64,
    zxid: String,
}

impl Metrics {
    fn parse(response: &str) -> Option<Metrics> {
        let field = |name: &str| {
            response.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim())
        };
        let number = |name| field(name).and_then(|value| value.parse().ok()).unwrap_or_default();
        Some(Metrics {
            mode: text::line(field("Mode:")?),
            received: number("Received:"),
            clients: number("Connections:"),
            outstanding: number("Outstanding:"),
            latency: text::line(field("Latency min/avg/max:").unwrap_or_default()),
            znodes: number("Node count:"),
            zxid: text::line(field("Zxid:").unwrap_or_default()),
        })
    }
}

/// The most recent sample of a server.
#[derive(Clone, Default)]
struct Sampler {
    last: Option<(Instant, Metrics)>,
}

impl Sampler {
    /// Queries the server and returns its output line. The request rate covers the time since the
    /// previous sample.
    async fn sample(&mut self, server: &Server, as_json: bool) -> String {
        let response = server.query("srvr").await;
        let now = Instant::now();
        let metrics = response.as_deref().and_then(Metrics::parse);
        let rate = match (&self.last, &metrics) {
            (Some((before, old)), Some(new)) => {
                let requests = new.received.saturating_sub(old.received) as f64;
                (requests / (now - *before).as_secs_f64().max(0.001)).round() as u64
            }
            _ => 0,
        };
        self.last = metrics.clone().map(|metrics| (now, metrics));
        let id = server.id();
        let member = server.description();
        let Some(metrics) = metrics else {
            return if as_json {
                format!("{}\n", json!({ "id": id, "member": member, "mode": null }))
            } else {
                format!("{:>3}  ?           {member}\n", server.name())
            };
        };
        let Metrics { mode, clients, outstanding, latency, znodes, zxid, .. } = metrics;
        if as_json {
            let object = json!({
                "id": id, "member": member, "mode": mode, "clients": clients,
                "requests_per_second": rate, "outstanding": outstanding, "latency_ms": latency,
                "znodes": znodes, "zxid": zxid,
            });
            return format!("{object}\n");
        }
        format!(
            "{:>3}  {mode:10} {clients:>8} {rate:>10} {outstanding:>8} {latency:>18} \
             {znodes:>10}  {zxid}\n",
            server.name()
        )
    }
}

pub(super) async fn top(arguments: &Top) -> Result<u8, Failure> {
    let Top { every, count, json, session } = arguments;
    let work = async |client: &Client| {
        let mut list = ServerList::find(client).await?;
        list.report_unlocated();
        let mut monitors = vec![Sampler::default(); list.servers.len()];
        let mut ticks = tokio::time::interval((*every).max(Duration::from_millis(100)));
        let mut remaining = count.unwrap_or(u64::MAX);
        while remaining > 0 {
            remaining -= 1;
            ticks.tick().await;
            let mut page = String::new();
            if !json {
                page += &format!(
                    " id  {:10} {:>8} {:>10} {:>8} {:>18} {:>10}  zxid\n",
                    "mode", "clients", "requests/s", "waiting", "ms min/avg/max", "znodes"
                );
            }
            let pairs = monitors.iter_mut().zip(&list.servers);
            page.extend(
                join_all(pairs.map(|(monitor, server)| monitor.sample(server, *json))).await,
            );
            if !json {
                text::is_still_open(crate::output::clear_screen())?;
            }
            if !write_stdout(&page)? {
                break;
            }
            if remaining > 0 {
                // A member that was down may have started.
                list.locate().await;
            }
        }
        Ok::<u8, Failure>(0)
    };
    session.run(work).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srvr_response_is_parsed_into_metrics() {
        let response = "Zookeeper version: 3.9.5\nLatency min/avg/max: 0/0.5/9\nReceived: 7\n\
                      Sent: 8\nConnections: 2\nOutstanding: 1\nZxid: 0x1f\nMode: leader\n\
                      Node count: 5\n";
        let metrics = Metrics::parse(response).unwrap();
        assert_eq!((metrics.received, metrics.clients, metrics.znodes), (7, 2, 5));
        assert_eq!((&*metrics.mode, &*metrics.latency), ("leader", "0/0.5/9"));
        assert_eq!(Metrics::parse("srvr is not executed"), None);
    }
}
