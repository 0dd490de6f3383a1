//! Decides whether two Apps have the same queue, so that a job's ID means the same in both.

use std::collections::BTreeSet;

use pinfold_client::settings::DEFAULT_HOSTS;

/// Returns a text that is equal for two spellings of one queue. It ignores the order of the
/// servers, spaces, and the division of the path into a chroot and a root.
pub fn queue_identity(hosts: &str, root: &str) -> String {
    let hosts = if hosts.is_empty() { DEFAULT_HOSTS } else { hosts };
    let (servers, chroot) = hosts.split_once('/').unwrap_or((hosts, ""));
    let servers = servers.replace(' ', "").replace("localhost", "127.0.0.1");
    let servers = Vec::from_iter(BTreeSet::from_iter(servers.split(',')));
    let path = chroot.split('/').chain(root.split('/')).filter(|name| !name.is_empty());
    format!("{}/{}", servers.join(","), Vec::from_iter(path).join("/"))
}

/// Returns why a job in the queue at `root` cannot depend on `job`, which is in another queue at
/// `job_root`. Its ID would name an unrelated job.
pub fn describe_foreign_job(job: &str, job_root: &str, root: &str) -> String {
    format!(
        "job {job} in {job_root} belongs to another App's queue; a job can only depend on jobs in \
         {root} on the same servers"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_queue_have_one_identity() {
        let identity = queue_identity("127.0.0.1:2181,b:2181", "/prod/shop");
        assert_eq!(queue_identity("b:2181, localhost:2181", "/prod/shop/"), identity);
        assert_eq!(queue_identity("b:2181,127.0.0.1:2181,b:2181/prod/", "/shop"), identity);
        assert_eq!(queue_identity("", "/shop"), queue_identity("localhost:2181", "/shop"));
    }

    #[test]
    fn other_servers_and_other_paths_are_other_queues() {
        let identity = queue_identity("a:2181", "/shop");
        assert_ne!(queue_identity("a:2182", "/shop"), identity);
        assert_ne!(queue_identity("a:2181/prod", "/shop"), identity);
        assert_ne!(queue_identity("a:2181", "/sh/op"), identity);
    }
}
